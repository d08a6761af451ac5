package envoy_test

import (
	"encoding/json"
	"os"
	"path/filepath"
	"strings"
	"testing"

	bootstrap "github.com/envoyproxy/go-control-plane/envoy/config/bootstrap/v3"
	cluster "github.com/envoyproxy/go-control-plane/envoy/config/cluster/v3"
	_ "github.com/envoyproxy/go-control-plane/envoy/extensions/access_loggers/file/v3"
	_ "github.com/envoyproxy/go-control-plane/envoy/extensions/filters/http/header_mutation/v3"
	_ "github.com/envoyproxy/go-control-plane/envoy/extensions/filters/http/local_ratelimit/v3"
	filter "github.com/envoyproxy/go-control-plane/envoy/extensions/filters/http/ratelimit/v3"
	_ "github.com/envoyproxy/go-control-plane/envoy/extensions/filters/http/router/v3"
	_ "github.com/envoyproxy/go-control-plane/envoy/extensions/filters/http/set_metadata/v3"
	_ "github.com/envoyproxy/go-control-plane/envoy/extensions/filters/network/http_connection_manager/v3"
	_ "github.com/envoyproxy/go-control-plane/envoy/extensions/retry/host/previous_hosts/v3"
	_ "github.com/envoyproxy/go-control-plane/envoy/extensions/retry/priority/previous_priorities/v3"
	_ "github.com/envoyproxy/go-control-plane/envoy/extensions/upstreams/http/v3"
	"go.yaml.in/yaml/v3"
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protopath"
	"google.golang.org/protobuf/reflect/protorange"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/rlserver/rlserver/tests/harness"
)

const exampleDir = "../../examples/proxies/envoy"

// parseEnvoyConfig checks an Envoy configuration against the types and rules of Envoy's API. It
// returns all messages in it, including those within a typed_config.
func parseEnvoyConfig(text string) (messages []proto.Message, err error) {
	var tree any
	if err := yaml.Unmarshal([]byte(text), &tree); err != nil {
		return nil, err
	}
	asJSON, err := json.Marshal(tree)
	if err != nil {
		return nil, err
	}
	var config bootstrap.Bootstrap
	if err := protojson.Unmarshal(asJSON, &config); err != nil {
		return nil, err
	}
	// ValidateAll does not look into a typed_config, but Range does.
	err = protorange.Range(config.ProtoReflect(), func(path protopath.Values) error {
		m, ok := path.Index(-1).Value.Interface().(protoreflect.Message)
		if !ok {
			return nil
		}
		messages = append(messages, m.Interface())
		if v, ok := m.Interface().(interface{ ValidateAll() error }); ok {
			return v.ValidateAll()
		}
		return nil
	})
	return messages, err
}

func readExample(t *testing.T) (text string, messages []proto.Message) {
	t.Helper()
	data, err := os.ReadFile(filepath.Join(exampleDir, "envoy.yaml"))
	if err == nil {
		messages, err = parseEnvoyConfig(string(data))
	}
	if err != nil {
		t.Fatal(err)
	}
	return string(data), messages
}

// ofType returns the messages of type M.
func ofType[M proto.Message](messages []proto.Message) (found []M) {
	for _, m := range messages {
		if m, ok := m.(M); ok {
			found = append(found, m)
		}
	}
	return found
}

func TestExampleConfigIsValid(t *testing.T) {
	text, messages := readExample(t)
	filters := ofType[*filter.RateLimit](messages)
	if len(filters) != 1 {
		t.Fatalf("found %d rate limit filters, want 1", len(filters))
	}
	usesHTTP2 := map[string]bool{}
	for _, c := range ofType[*cluster.Cluster](messages) {
		usesHTTP2[c.GetName()] = strings.Contains(protojson.Format(c), "http2ProtocolOptions")
	}
	if name := filters[0].GetRateLimitService().GetGrpcService().GetEnvoyGrpc().GetClusterName(); !usesHTTP2[name] {
		t.Errorf("the filter calls %q, which is not a cluster with HTTP/2", name)
	}
	for _, mistake := range []string{`domain: ""`, "domian: shop"} {
		if _, err := parseEnvoyConfig(strings.Replace(text, "domain: shop", mistake, 1)); err == nil {
			t.Errorf("the check accepts a filter with %s", mistake)
		}
	}
}

// testExampleDomain checks that the example's domain causes no warning. tests/proxies runs it with Envoy.
func testExampleDomain(t *testing.T, s *harness.Server) {
	t.Helper()
	path, err := filepath.Abs(filepath.Join(exampleDir, "domains"))
	if err != nil {
		t.Fatal(err)
	}
	if result := apply(t, s, path); result.Stderr != "" {
		t.Errorf("unexpected warnings: %s", result.Stderr)
	}
}
