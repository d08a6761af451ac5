package cli

import (
	"crypto/tls"
	"encoding/json"
	"strings"
	"testing"

	"github.com/rlserver/rlserver/internal/testing/servertest"
)

func TestEveryFormatFlagHasJSON(t *testing.T) {
	for _, c := range newTree(nil, Process{isTerminal: isTerminal}).calls {
		if c.flags.Lookup("format") != nil && c.flags.Lookup("json") == nil {
			t.Errorf("%s has --format, but no --json", c.command.name)
		}
	}
	o := newOperator(t)
	o.send("RL.POLICY.SET month LIMIT 9 WINDOW 1d", "RL.CLIENT.SET acme TIER pro", "RL.CHECK acme")
	for command, format := range map[string]string{"policies export": "json", "clients export": "jsonl", "usage month": "JSON"} {
		run := func(flags string) outcome { return o.run(strings.Fields(command + " " + flags)...) }
		got := run("--json")
		if !json.Valid([]byte(got.stdout)) || got.code != 0 {
			t.Errorf("%s --json: %+v", command, got)
		}
		start, _, _ := strings.Cut(got.stdout, "reset_ms") // the time goes on
		run("--format "+format).has(t, 0, start)
		run("--json --format "+format).has(t, 0, start)
		run("--json --format xml").has(t, 1, `got "xml"`)
	}
	o.run("clients", "export", "--format", "csv", "--json").has(t, 1, "--json contradicts --format csv")
}

func TestClientsList(t *testing.T) {
	o := newOperator(t)
	o.run("clients", "list").has(t, 0, "No records were found")
	o.send("RL.CLIENT.SET acme TIER pro ATTR org a ATTR eu 1 APIKEY a-long-key-of-acme", "RL.CLIENT.SET b$eta TIER free")
	got := o.run("clients", "list")
	lines := strings.Split(got.stdout, "\n")
	if len(lines) != 4 || strings.Join(strings.Fields(lines[1]), " ") != "acme pro - 1 eu=1 org=a" {
		t.Errorf("got %+v", got)
	}
	o.run("clients", "list", "--count", "1").has(t, 0, "acme", "To go on, add --from 'b$eta'")
	if got := o.run("clients", "list", "--from", "b"); strings.Contains(got.stdout, "acme") || !strings.Contains(got.stdout, "free") {
		t.Errorf("got %+v", got)
	}
	o.run("clients", "list", "--json").has(t, 0, `"tier": "pro"`)
	o.run("clients", "list", "--count", "0").has(t, 1, "count")
}

func TestURLWithoutScheme(t *testing.T) {
	for _, test := range []struct{ text, password, want string }{
		{"127.0.0.1:8380", "", "http://127.0.0.1:8380"},
		{"localhost", "secret", "http://localhost:8379"},
		{"[::1]/", "secret", "http://[::1]:8379/"},
		{"192.0.2.1:80", "", "http://192.0.2.1:80"},
		{"192.0.2.1", "secret", "https://192.0.2.1:8379"},
		{"https://192.0.2.1", "", "https://192.0.2.1"},
		{"http:/node1", "", ""},
		{"node1:port", "", ""},
		{":8379", "", ""},
	} {
		r := adminClient{password: test.password}
		got, err := r.parseURL(test.text)
		if (err != nil) != (test.want == "") || err == nil && got.String() != test.want {
			t.Errorf("%+v: got %v, %v", test, got, err)
		}
	}
	authority := servertest.NewAuthority(t, "ca")
	cert, key := authority.Server(t)
	for flags, security := range map[string]*tls.Config{"": nil, "--ca " + authority.Files(t).CA: serverSecurity(t, cert, key)} {
		_, address, _ := strings.Cut(hostPolicies(t, security, nil).url, "://")
		runWith(t, "policies export --url "+address+" "+flags).has(t, 0, "policies")
	}
}

func TestAddressFlag(t *testing.T) {
	o := newOperator(t)
	o.send("RL.POLICY.SET everybody LIMIT 9 WINDOW 1h", "RL.POLICY.SET addresses SCOPE a PER address LIMIT 1 WINDOW 1h",
		"RL.CHECK bob ADDRESS 192.0.2.7", "RL.CHECK bob ADDRESS 2001:db8::1")
	o.run("explain", "alice", "--address", "192.0.2.8").has(t, 0, "allowed by the policies everybody, addresses.")
	o.run("explain", "alice", "--address", "192.0.2.7").has(t, 0, "Denied. Passes again in")
	o.run("explain", "alice", "--address", "2001:db8::2").has(t, 0, "Denied. Passes again in")
	o.send("RL.POLICY.SET one SCOPE b LIMIT 0 ATTR address 2001:db8:1::5")
	o.run("explain", "alice", "--address", "2001:db8:1::5").has(t, 0, "Blocked")
	o.run("explain", "alice", "--address", "2001:db8:1::6").has(t, 0, "The next request is allowed")
	o.run("explain", "--address", "2001:db8::2").has(t, 0, "Denied. Passes again in")
	o.run("explain", "--address", "192.0.2.7").has(t, 0, "Denied. Passes again in")
	o.run("explain", "alice", "--address", "office").has(t, 1, `"office"`, "want one IP address")
	o.run("reset", "--address", "192.0.2.7").has(t, 0, "Buckets reset: 1.")
	o.run("explain", "alice", "--address", "192.0.2.7").has(t, 0, "The next request is allowed")
}

// An organization's quota for one endpoint denies only those members whose requests can meet it.
func TestExplainFindsASharedQuotaOfAnEndpoint(t *testing.T) {
	o := newOperator(t)
	o.send("RL.POLICY.SET seat LIMIT 99 WINDOW 1h", "RL.POLICY.SET exports SCOPE e PER org TIER pro ENDPOINT /export LIMIT 1 WINDOW 1h",
		"RL.CLIENT.SET ann TIER pro ATTR org big", "RL.CLIENT.SET bob TIER pro ATTR org big",
		"RL.CLIENT.SET cy TIER free ATTR org big", "RL.CLIENT.SET dan TIER pro ATTR org small", "RL.CHECK ann ENDPOINT /export")
	o.says("explain bob", "Denied for some requests, by the policy exports.", "org=big")
	o.says("explain cy", "The next request is allowed by the policy seat.")
	o.says("explain dan", "The next request is allowed by the policy seat.")
	o.run("reset", "bob")
	o.expectDecision(false, "RL.CHECK", "ann", "ENDPOINT", "/export")
}

// explain names the wait of the next request, and not the time until the bucket is full.
func TestExplainHasTheWaitOfAKey(t *testing.T) {
	o := newOperator(t)
	for _, options := range []string{
		"", "ALGO leaky-bucket", "ALGO sliding-log", "ALGO sliding-window", "ALGO fixed-window",
	} {
		allow := strings.Fields("RL.ALLOW login:" + strings.ReplaceAll(options, " ", "") + " 3 300d 3 " + options)
		o.do(append(allow, "COST", "3")...)
		denial, _ := o.do(allow...).AsIntSlice()
		var e struct {
			Rows []struct {
				WaitMS int64 `json:"wait_ms"`
			}
		}
		got := o.run("explain", allow[1], "--json")
		got.has(t, 0, "Passes again in")
		if err := json.Unmarshal([]byte(got.stdout), &e); err != nil || len(e.Rows) != 1 {
			t.Fatalf("%s: %+v, %v", options, got, err)
		}
		const anHour = 3_600_000 // far more than this test takes
		if passed := denial[3] - e.Rows[0].WaitMS; passed < 0 || passed > anHour {
			t.Errorf("%s: explain waits %d ms, and RL.ALLOW %d", options, e.Rows[0].WaitMS, denial[3])
		}
	}
}

func TestBlockSaysWhomItDenies(t *testing.T) {
	o := newOperator(t)
	o.says("block mallory", "It denies every request of the client mallory.")
	o.says("block 192.0.2.7", "It denies every request from 192.0.2.7.")
	o.says("block 2001:db8::1", "It denies every request from 2001:db8::/64.")
	o.says("block --from "+servertest.WriteFile(t, "drop", "198.51.100.0/24\n"), "from the addresses of the list")
}
