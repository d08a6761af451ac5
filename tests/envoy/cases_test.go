package envoy_test

import (
	"cmp"
	"encoding/json"
	"fmt"
	"os"
	"reflect"
	"regexp"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/rlserver/rlserver/internal/testing/servertest"
	"github.com/rlserver/rlserver/tests/harness"
)

// casesVariable can name a file to use instead of testdata/cases.json, such as one with answers
// that were recorded from envoyproxy/ratelimit.
const casesVariable = "RLSERVER_TEST_ENVOY_CASES"

// testCase is a configuration, and the calls to make on its unused buckets.
type testCase struct {
	Name   string
	Config string // YAML
	Steps  []struct {
		Request  json.RawMessage
		Status   int
		Response any // without durationUntilReset; null if Status is 400
	}
}

func readCases(t *testing.T) (cases []testCase) {
	t.Helper()
	text, err := os.ReadFile(cmp.Or(os.Getenv(casesVariable), "testdata/cases.json"))
	if err == nil {
		err = json.Unmarshal(text, &cases)
	}
	if err != nil || len(cases) == 0 {
		t.Fatalf("read %d cases: %v", len(cases), err)
	}
	return cases
}

// Each run of a case gets unused buckets by adding a prefix to its domains. These expressions find
// where the names begin.
var (
	domainInConfig  = regexp.MustCompile(`(?m)((?:^|[{,] *)["']?domain["']?: *["']?)([^\s"'])`)
	domainInRequest = regexp.MustCompile(`("domain"\s*:\s*")([^"])`)
	lastPrefix      atomic.Int64
)

// install applies the configurations through the first server, and waits until all servers have
// them. It returns the prefix of each case's domains.
func install(t *testing.T, servers []*harness.Server, cases ...testCase) (prefixes []string) {
	t.Helper()
	marker := fmt.Sprint("marker", lastPrefix.Add(1))
	documents := []string{"domain: " + marker}
	for _, c := range cases {
		prefix := fmt.Sprintf("run%d-", lastPrefix.Add(1))
		prefixes = append(prefixes, prefix)
		documents = append(documents, domainInConfig.ReplaceAllString(c.Config, "${1}"+prefix+"${2}"))
	}
	apply(t, servers[0], servertest.WriteFile(t, "domains.yaml", strings.Join(documents, "\n---\n")))
	for _, s := range servers {
		waitForDomain(t, s, marker)
	}
	return prefixes
}

// run makes the calls of c, through each of the transports in turn. It returns the first difference,
// or "". It does not begin late in a second, so that no window ends meanwhile.
func (c *testCase) run(t *testing.T, prefix string, transports []transport) (difference string) {
	t.Helper()
	if left := time.Until(time.Now().Truncate(time.Second).Add(time.Second)); left < time.Second/4 {
		<-time.After(left)
	}
	for i, step := range c.Steps {
		request := domainInRequest.ReplaceAll(step.Request, []byte("${1}"+prefix+"${2}"))
		status, response := transports[i%len(transports)](t, request)
		if status != step.Status || step.Response != nil && !reflect.DeepEqual(withoutResets(response), step.Response) {
			want, _ := json.Marshal(step.Response)
			return fmt.Sprintf("step %d: %.1000s\n got %d %s\nwant %d %s", i+1, request, status, response, step.Status, want)
		}
	}
	return ""
}

// withoutResets parses a response and deletes durationUntilReset, which depends on the time. It
// returns nil unless exactly the statuses with a limit have that field.
func withoutResets(text []byte) map[string]any {
	var response map[string]any
	if json.Unmarshal(text, &response) != nil {
		return nil
	}
	statuses, _ := response["statuses"].([]any)
	for _, s := range statuses {
		fields, _ := s.(map[string]any)
		if (fields["currentLimit"] == nil) != (fields["durationUntilReset"] == nil) {
			return nil
		}
		delete(fields, "durationUntilReset")
	}
	return response
}

// runCases runs all cases over both transports. Consecutive calls go to the servers in through in
// turn. The configurations are applied on admin.
func runCases(t *testing.T, admin *harness.Server, through ...*harness.Server) {
	t.Helper()
	cases, servers := readCases(t), append([]*harness.Server{admin}, through...)
	for name, connect := range map[string]func(*testing.T, *harness.Server) transport{"gRPC": overGRPC, "JSON": overJSON} {
		var transports []transport
		for _, s := range through {
			transports = append(transports, connect(t, s))
		}
		for i, prefix := range install(t, servers, cases...) {
			if difference := cases[i].run(t, prefix, transports); difference != "" {
				t.Errorf("%s over %s: %s", cases[i].Name, name, difference)
			}
		}
	}
}

func TestLoneNode(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T) {
		n := harness.NewNode(t, "lone")
		n.SecretFile, n.Flags = "", harness.ProxyFlags()
		n.Start(t).ExpectReady(t)
		runCases(t, n.Server, n.Server)
		testLargeRequests(t, n.Server)
		testExampleDomain(t, n.Server)

		excess := chargeExcess(t, n.Server)
		n.Stop(t)
		n.Start(t).ExpectReady(t)
		excess.expect(t, n.Server, "after a restart")
	})
}

func TestCluster(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T) {
		flags := clusterFlags(t)
		nodes := harness.BalancedNodes(t, flags...)
		gateway := &harness.Node{Name: "gateway", Dir: t.TempDir(), Flags: flags}
		gateway.Start(t, "--role", "gateway", "--join", nodes[0].BusAddr).ExpectReady(t)

		var all []*harness.Server
		for i, n := range append([]*harness.Node{gateway}, nodes...) {
			all = append(all, n.Server)
			runCases(t, nodes[i%len(nodes)].Server, n.Server)
		}
		testLargeRequests(t, nodes[0].Server, gateway.Server)
		runCases(t, nodes[0].Server, all...)

		excess := chargeExcess(t, nodes[0].Server)
		nodes[2].Stop(t)
		excess.expect(t, nodes[1].Server, "after a handover")

		t.Log("restart and crash")
		nodes[2].Start(t, "--join", nodes[0].BusAddr).ExpectReady(t)
		harness.WaitBalanced(t, nodes)
		excess.expect(t, nodes[2].Server, "on the restarted node")

		harness.WaitReplicated(t, servertest.Timeout, nodes...)
		nodes[1].Kill(t)
		harness.WaitBalanced(t, []*harness.Node{nodes[0], nodes[2]})
		harness.WaitReplicated(t, servertest.Timeout, nodes[0], nodes[2])
		excess.expect(t, gateway.Server, "after a takeover")
	})
}
