package proxies_test

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"testing"
	"text/template"
	"time"

	"go.yaml.in/yaml/v3"

	"github.com/rlserver/rlserver/internal/testing/servertest"
)

// generated returns an Envoy with the configuration that a product makes from its file in examples/kubernetes.
func generated(t *testing.T, product string) proxy {
	t.Helper()
	text, err := os.ReadFile(filepath.Join("../../examples/kubernetes", product+".yaml"))
	objects := map[any]any{}
	for decoder := yaml.NewDecoder(bytes.NewReader(text)); err == nil; {
		var object map[string]any
		if err = decoder.Decode(&object); err == nil {
			objects[object["kind"]] = object
		}
	}
	if !errors.Is(err, io.EOF) {
		t.Fatal(err)
	}
	seconds := func(text string) (string, error) {
		d, err := time.ParseDuration(text)
		return fmt.Sprint(d.Seconds(), "s"), err
	}
	templates := template.New("").Option("missingkey=error").Funcs(template.FuncMap{"seconds": seconds})
	var config bytes.Buffer
	if err := template.Must(templates.ParseFiles("testdata/kubernetes.tmpl")).ExecuteTemplate(&config, product, objects); err != nil {
		t.Fatal(err)
	}
	p := extAuthz()
	p.files = t.TempDir()
	servertest.ReplaceFile(t, filepath.Join(p.files, "envoy.yaml"), config.Bytes())
	return p
}

// TestKubernetesExamples runs the examples against a node that admits proxies as the chart's pods do.
func TestKubernetesExamples(t *testing.T) {
	t.Parallel()
	for _, product := range []string{"envoy-gateway", "istio", "contour"} {
		t.Run(product, func(t *testing.T) {
			node := startEnvoyNode(t, servertest.FreeAddr(t), "unused", "--anonymous-proxies")
			p := generated(t, product)
			s := p.start(t, node.GRPCAddr)
			checkEnvoyDecisions(t, s)
			checkOverridesAreGone(t, s)
			checkFlood(t, s, node)

			if product != "istio" { // it cannot send parameters
				balanced := p.start(t, node.GRPCAddr, `hops: "1"`, `hops: "2"`)
				r := request{line: "GET /login", from: balancer, headers: []string{"X-Forwarded-For: 192.0.2.7, 127.0.0.1"}}
				balanced.expect(t, r, http.StatusTooManyRequests)
			}
			if product != "contour" { // it relies on Kubernetes to notice a silent pod
				silent := servertest.Listen(t)
				defer silent.Close()
				hasty := p.withTimeouts().start(t, node.GRPCAddr+","+silent.Addr().String(),
					"#- endpoint", "- endpoint", "timeout: 10s", "timeout: 0.2s")
				awaitOnlyDenials(t, hasty)
			}

			node.Stop(t)
			expectNoLimits(t, s, expectStatus(t, s, login(), http.StatusOK))
		})
	}
}

// checkOverridesAreGone is checkOverrides for proxies that may refuse a name with an underscore.
func checkOverridesAreGone(t *testing.T, s *site) {
	t.Helper()
	for _, name := range []string{"X-Forwarded-Prefix", "Script_Name", "X_Api_Key"} {
		got := s.send(t, request{line: "GET /free", headers: []string{name + ": /x"}})
		if got.app.Header.Get(name) != "" || !got.passed() && got.status != http.StatusBadRequest {
			t.Errorf("%s: got %d, and the application the headers %v", name, got.status, got.app.Header)
		}
	}
}
