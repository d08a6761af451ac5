package server_test

import (
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/rlserver/rlserver/client"
	"github.com/rlserver/rlserver/internal/base/address"
	"github.com/rlserver/rlserver/internal/base/rangeset"
	"github.com/rlserver/rlserver/internal/testing/servertest"
	"github.com/rlserver/rlserver/tests/harness"
)

// These tests of the Go client are not in its package, because the modules that its tests import appear in the
// go.sum of its users.

// startWithPolicy starts a server whose data directory already has a policy, and connects a client. The write
// runs in simulated time, because indexing a long list could outlast its timeout.
func startWithPolicy(t *testing.T, name, body string) (*harness.Server, *client.Client) {
	t.Helper()
	dir := t.TempDir()
	servertest.Simulate(t, func(t *testing.T) {
		simulated := harness.StartServer(t, "--dir", dir)
		servertest.ExpectPut(t, "http://"+simulated.AdminAddr+"/v1/policies/"+name, body, http.StatusCreated, name)
	})
	s := harness.StartServer(t, "--dir", dir)
	c, err := client.New(client.Options{Addrs: []string{s.Addr}, Timeout: servertest.Timeout})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { c.Close() })
	return s, c
}

func TestClientReadsTheLongestList(t *testing.T) {
	names := make([]string, 100_000)
	for i := range names {
		names[i] = fmt.Sprintf(`"user%d"`, i)
	}
	_, c := startWithPolicy(t, "list", `{"limit": 1, "window": "1h", "client": [`+strings.Join(names, ", ")+`]}`)
	if p, _, err := c.Policy(t.Context(), "list"); len(p.Clients) != len(names) {
		t.Errorf("%d clients, %v", len(p.Clients), err)
	}
}

func TestClientFetchesAnAllowListWithoutItsRanges(t *testing.T) {
	networks := make([]string, 100_001)
	for i := range networks {
		networks[i] = fmt.Sprintf("2001:%x:%x::/48", i>>16, i&0xffff)
	}
	list := rangeset.Parse(networks, address.ParseRange).Text()
	s, c := startWithPolicy(t, "allowlist:office", `{"exempt": true, "attr": {"address": "`+list+`"}}`)
	const visitor = "2001:1:7::1"
	d, err := c.Check(t.Context(), client.Request{Client: visitor, Address: visitor, URI: "/"})
	if err != nil || d.Policy != "allowlist:office" {
		t.Fatalf("got %+v, %v", d, err)
	}
	raw := harness.Dial(t, s.Addr, nil)
	servertest.Eventually(t, "the client fetches the policy", func() bool {
		return strings.Contains(raw.Do(t, "INFO commandstats"), "cmdstat_rl.policy.get:")
	})
	_, value, _ := strings.Cut(raw.Do(t, "INFO stats"), "total_net_output_bytes:")
	var sent int
	if _, err := fmt.Sscanf(value, "%d", &sent); err != nil || sent >= len(list) {
		t.Errorf("the server has sent %d bytes, and the list has %d; %v", sent, len(list), err)
	}
}
