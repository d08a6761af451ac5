package docs_test

import (
	"cmp"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/rlserver/rlserver/internal/testing/servertest"
	"github.com/rlserver/rlserver/ops/adminapi"
	"github.com/rlserver/rlserver/tests/harness"
)

// flood is a series of requests as a proxy reports them. In its texts, # is the request's number, and % that modulo 2.
type flood struct {
	address, key, uri string
	every             time.Duration

	passes   int
	deniedBy string // the policy that denies the next request; empty if none does
}

func commonFloods() map[string][]flood {
	return map[string][]flood{
		"per-client.yaml": {
			{passes: 20, deniedBy: "everybody"},
			{address: "192.0.2.2", every: 600 * time.Millisecond, passes: 100},
		},
		"user-and-address.yaml": {
			{key: "free-key", address: "2001:db8:#::1", passes: 100, deniedBy: "per-user"},
			{key: "member-#", passes: 1000, deniedBy: "per-ip"},
		},
		"second-and-day.yaml": {
			{passes: 10, deniedBy: "per-second"},
			{address: "192.0.2.2", uri: "OPTIONS /a", every: 100 * time.Millisecond, passes: 2000, deniedBy: "preflights-per-day"},
			{address: "192.0.2.2", every: 100 * time.Millisecond, passes: 2000, deniedBy: "per-day"},
		},
		"logins.yaml": {
			{address: "203.0.113.#", uri: "POST /login", passes: 10, deniedBy: "logins"},
			{address: "2001:db8:1:#::1", uri: "POST /LOGIN/", passes: 10, deniedBy: "logins"},
			{address: "203.0.113.200", passes: 100, deniedBy: "everybody"},
			{address: "203.0.113.201", uri: "POST /login", every: 16 * time.Minute, deniedBy: "logins"},
		},
		"free-and-paid.yaml": {
			{key: "invented-#", passes: 20, deniedBy: "anonymous"},
			{key: "free-key", passes: 60, deniedBy: "free"},
			{key: "pro-key-%", passes: 1000, deniedBy: "paid"},
		},
		"except-static.yaml": {
			{uri: "GET /static/#/site.css", passes: 200},
			{passes: 100, deniedBy: "everybody"},
			{uri: "GET /favicon.ico", passes: 200},
			{uri: "GET /static/../orders", deniedBy: "everybody"},
		},
		"except-office.yaml": {
			{address: "198.51.100.9", passes: 200},
			{address: "2001:db8:7:1::1", passes: 200},
			{passes: 100, deniedBy: "everybody"},
		},
		"writes-and-searches.yaml": {
			{uri: "DELETE /orders/#", passes: 30, deniedBy: "writes"},
			{uri: "GET /search?q=#", passes: 10, deniedBy: "searches"},
			{passes: 260, deniedBy: "everybody"},
		},
		"key-customer-org.yaml": {
			{key: "pro-key-0", passes: 200, deniedBy: "per-key"},
			{key: "pro-key-1", passes: 100, deniedBy: "per-customer"},
			{key: "member-#", passes: 200, deniedBy: "per-org"},
		},
		"backend.yaml": {
			{passes: 100, deniedBy: "everybody"},
			{address: "2001:db8:#::1", passes: 900, deniedBy: "backend"},
		},
		"paying-first.yaml": {
			{address: "2001:db8:#::1", passes: 500, deniedBy: "backend"},
			{key: "pro-key-0", passes: 250, deniedBy: "backend-paid"},
		},
	}
}

// TestCommonLimits uses up each limit of each file of two pages.
func TestCommonLimits(t *testing.T) {
	var files []step
	for _, page := range []string{"common-limits.md", "protect-a-backend.md"} {
		text, err := os.ReadFile("../../docs/guides/" + page)
		if err != nil {
			t.Fatal(err)
		}
		files = append(files, readTutorial(string(text))...)
	}
	floods := commonFloods()
	if len(files) != len(floods) {
		t.Fatalf("the pages have %d files, and the test %d", len(files), len(floods))
	}
	for _, file := range files {
		t.Run(file.file, func(t *testing.T) {
			servertest.Simulate(t, func(t *testing.T) { useUp(t, strings.Join(file.want, "\n"), floods[file.file]) })
		})
	}
}

func useUp(t *testing.T, policies string, floods []flood) {
	t.Helper()
	n := harness.NewNode(t, "n1").Start(t, "--bootstrap-expect", "1")
	n.ExpectReady(t)
	run := func(args ...string) string {
		r := harness.Run(t, args...)
		if r.Exit != 0 || r.Stderr != "" {
			t.Fatalf("%s: %+v", args, r)
		}
		return r.Stdout
	}
	url, file := "--url=http://"+n.AdminAddr, servertest.WriteFile(t, "limits.yaml", policies)
	client := harness.Dial(t, n.Addr, nil)
	client.Expect(t, "RL.CLIENT.SET ada TIER free APIKEY free-key", ":")
	client.Expect(t, "RL.CLIENT.SET acme TIER pro ATTR org umbrella APIKEY pro-key-0 APIKEY pro-key-1", ":")
	members := "client,api_key,attr.org\n"
	for i := range 1001 {
		members += fmt.Sprintf("m%d,member-%[1]d,umbrella\n", i)
	}
	if r := harness.Run(t, "clients", "import", url, servertest.WriteFile(t, "members.csv", members)); r.Exit != 0 {
		t.Fatalf("%+v", r)
	}
	run("policies", "check", "--strict", file)
	run("policies", "apply", url, file)

	for _, f := range floods {
		for i, reply := range f.send(t, client) {
			allowed := strings.HasPrefix(reply, "[:1 ")
			denied := strings.HasPrefix(reply, "[:0 ") && strings.Contains(reply, " "+f.deniedBy+" ")
			if i < f.passes && !allowed {
				t.Fatalf("%+v: request %d got %s", f, i, reply)
			} else if i == f.passes && !denied {
				t.Fatalf("%+v: the last request got %s", f, reply)
			}
		}
	}

	var list adminapi.PolicyList
	if err := json.Unmarshal([]byte(run("policies", "list", url, "--json")), &list); err != nil {
		t.Fatal(err)
	}
	for _, row := range list.Rows {
		isLimit := row.Scope != ""
		if row.Name == "preflights" { // see TestPreflightsHaveTheirOwnLimit
			continue
		}
		if row.Decided == 0 || isLimit && row.Denied == 0 {
			t.Errorf("the test has not used up %+v", row)
		}
	}
}

// send returns the replies to the flood. Without f.every, its requests arrive at the same time.
func (f flood) send(t *testing.T, c *harness.Client) []string {
	t.Helper()
	replies := make([]string, f.passes+min(len(f.deniedBy), 1))
	if err := c.SetDeadline(time.Time{}); err != nil {
		t.Fatal(err)
	}
	for i := range replies {
		if f.every > 0 {
			<-time.After(f.every) // in simulated time
		}
		if _, err := io.WriteString(c, f.command(i)); err != nil {
			t.Fatal(err)
		}
	}
	for i := range replies {
		var err error
		if replies[i], err = c.Reply(); err != nil {
			t.Fatal(err)
		}
	}
	return replies
}

// command returns the check for a request, as an inline command.
func (f flood) command(i int) string {
	text := fmt.Sprintf("RL.CHECK %s ADDRESS %[1]s URI %q", cmp.Or(f.address, "192.0.2.1"), cmp.Or(f.uri, "GET /orders"))
	if f.key != "" {
		text += " APIKEY " + f.key
	}
	return strings.NewReplacer("#", strconv.Itoa(i), "%", strconv.Itoa(i%2)).Replace(text) + "\r\n"
}
