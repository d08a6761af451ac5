package cli_test

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/rlserver/rlserver/internal/testing/servertest"
	"github.com/rlserver/rlserver/tests/harness"
)

func importClients(t *testing.T, addr, text string, flags ...string) servertest.Result {
	t.Helper()
	file := servertest.WriteFile(t, "clients.csv", text)
	return harness.Run(t, append([]string{"clients", "import", "--url", "http://" + addr, file}, flags...)...)
}

// An import through a follower survives the death of the leader between two batches. A gateway exports
// the result, and refuses an import.
func TestImportSurvivesAKilledLeader(t *testing.T) {
	servertest.Long(t)
	servertest.Simulate(t, func(t *testing.T) {
		const customers = 11_000
		gateways := []string{"--gateway-secret-file", servertest.WriteFile(t, "secret", "a-long-secret-only-for-the-gateways\n")}
		leader, others := harness.WaitLeader(t, harness.ThreeNodes(t, gateways...)...)
		gateway := &harness.Node{Name: "gateway", Flags: gateways}
		gateway.Start(t, "--role", "gateway", "--join", others[0].BusAddr).ExpectReady(t)

		var writes atomic.Int64
		proxy := httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: others[0].AdminAddr})
		proxy.Transport = servertest.HTTPClient(t).Transport
		handler := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if r.FormValue("dry_run") == "false" && writes.Add(1) == 2 {
				leader.Kill(t)
			}
			proxy.ServeHTTP(w, r)
		})
		front := &httptest.Server{Listener: servertest.Listen(t), Config: &http.Server{Handler: handler}}
		front.Start()
		defer front.Close()

		var file strings.Builder
		file.WriteString("Client;Tier;API Key\n")
		for i := range customers {
			fmt.Fprintf(&file, "c%d;pro;secret-%d\n", i, i)
		}
		r := importClients(t, front.Listener.Addr().String(), file.String())
		if r.Exit != 0 || !strings.Contains(r.Stdout, "\n11000 added") || writes.Load() < 3 {
			t.Fatalf("after %d writes: %+v", writes.Load(), r)
		}

		var export string
		servertest.Eventually(t, "all records on the gateway", func() bool {
			export = harness.Run(t, "clients", "export", "--url", "http://"+gateway.AdminAddr).Stdout
			return strings.Count(export, ",pro,") == customers
		})
		for _, text := range []string{file.String(), export} {
			r := importClients(t, others[1].AdminAddr, text, "--replace")
			if r.Stdout != "0 added, 0 changed, 0 deleted, 11000 unchanged\n" {
				t.Errorf("a second import: %+v", r)
			}
		}
		r = importClients(t, gateway.AdminAddr, export)
		if r.Exit != 1 || !strings.Contains(r.Stderr, "a gateway cannot make changes") {
			t.Errorf("an import through a gateway: %+v", r)
		}
		for _, n := range append(others, gateway) {
			if strings.Contains(n.Log.String(), "secret-") {
				t.Errorf("the log of %s has a key", n.Name)
			}
		}
	})
}
