package cli

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os/exec"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/redis/rueidis"

	"github.com/rlserver/rlserver/internal/testing/servertest"
	"github.com/rlserver/rlserver/node"
	"github.com/rlserver/rlserver/node/config"
	"github.com/rlserver/rlserver/ops/adminapi"
)

// operator runs subcommands and Redis commands on a real node.
type operator struct {
	t     *testing.T
	url   string
	redis rueidis.Client
}

// newOperator starts a node with the policies, each of which is the arguments of RL.POLICY.SET.
func newOperator(t *testing.T, policies ...string) *operator {
	t.Helper()
	cfg, err := config.ParseEmbedded([]string{"--dir", t.TempDir(), "--addr", "127.0.0.1:0", "--admin-addr", "127.0.0.1:0"})
	if err != nil {
		t.Fatal(err)
	}
	n, err := node.Start(t.Context(), cfg, node.Options{})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = n.Close() })
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	if err := n.WaitReady(ctx); err != nil {
		t.Fatal(err)
	}
	o := &operator{t: t, url: "http://" + n.AdminAddr()}
	o.redis, err = rueidis.NewClient(rueidis.ClientOption{
		InitAddress: []string{n.Addr()}, ForceSingleClient: true, DisableCache: true,
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(o.redis.Close)
	for _, p := range policies {
		o.do(strings.Fields("RL.POLICY.SET " + p)...)
	}
	return o
}

func (o *operator) do(words ...string) rueidis.RedisResult {
	o.t.Helper()
	result := o.redis.Do(o.t.Context(), o.redis.B().Arbitrary(words...).Build())
	if err := result.Error(); err != nil {
		o.t.Fatalf("%q: %v", words, err)
	}
	return result
}

// expectDecision sends a request, and checks whether it is allowed.
func (o *operator) expectDecision(allowed bool, words ...string) {
	o.t.Helper()
	reply, _ := o.do(words...).ToArray()
	if got, _ := reply[0].AsInt64(); (got == 1) != allowed {
		o.t.Errorf("%q: allowed is %d, want %t", words, got, allowed)
	}
}

func (o *operator) run(words ...string) outcome { return runAt(o.t, o.url, words...) }

func runAt(t *testing.T, server string, words ...string) outcome {
	t.Helper()
	var stdout, stderr strings.Builder
	noEnv := func(string) (string, bool) { return "", false }
	p := Process{LookupEnv: noEnv, Stdin: strings.NewReader("192.0.2.200\n"), Stdout: &stdout, Stderr: &stderr}
	code := Run(t.Context(), append(words, "--url", server, "--timeout", "1m"), p)
	return outcome{code, stdout.String(), stderr.String()}
}

// shellWords returns the arguments that a shell makes of text.
func shellWords(t *testing.T, text string) []string {
	t.Helper()
	out, err := exec.CommandContext(t.Context(), "sh", "-c", `printf '%s\0' `+text).Output()
	if err != nil {
		t.Fatalf("%s: %v", text, err)
	}
	return strings.Split(strings.TrimSuffix(string(out), "\x00"), "\x00")
}

// Whatever top lists can be pasted into a shell after explain and reset, however a visitor is named.
func TestEachRowOfTopCanBeReleased(t *testing.T) {
	o := newOperator(t,
		"api TIER api LIMIT 1 WINDOW 23h", // a quota needs its policy too
		"login TIER login PER address LIMIT 1 WINDOW 1d PENALTY 1h",
		"pair TIER pair PER client,user LIMIT 1 WINDOW 1d",
		"all TIER all PER - LIMIT 1 WINDOW 1d")
	o.run("top").has(t, 0, "Nobody was denied")
	requests := [][]string{
		{"RL.CHECK", "bob", "TIER", "login", "ATTR", "address", "192.0.2.7"},
		{"RL.CHECK", "carl", "TIER", "pair", "ATTR", "user", "a b"},
		{"RL.CHECK", "dan", "TIER", "all"},
		{"RL.ALLOW", "user:42", "1", "1d"},
		{"RL.ALLOW", "\x00\xff", "1", "1d"},
	}
	for _, client := range []string{"mallory", "0.0.0.0/0", "--help", "it's $(echo) *", "\x1b[2J\u202e", `a\x00 `} {
		requests = append(requests, []string{"RL.CHECK", client, "TIER", "api"})
	}
	for _, r := range requests {
		o.expectDecision(true, r...)
		o.expectDecision(false, r...)
	}
	top := o.run("top", "--count", "100")
	lines := strings.Split(strings.TrimSpace(top.stdout), "\n")
	if len(lines) != 1+len(requests) || strings.ContainsAny(top.stdout, "\x00\x1b\u202e") {
		t.Fatalf("%+v", top)
	}
	top.has(t, 0, "  mallory\n", "  --client 0.0.0.0/0\n", "  --policy login --bucket address=192.0.2.7\n")
	for _, line := range lines[1:] {
		who := shellWords(t, line[strings.Index(lines[0], "WHO"):])
		o.run(append([]string{"explain"}, who...)...).has(t, 0, "Denied")
		o.run(append([]string{"reset"}, who...)...).has(t, 0, "Buckets reset: 1.")
	}
	for _, r := range requests {
		o.expectDecision(true, r...)
	}
	o.run("top", "--by", "asked", "--policy", "pair").has(t, 0, "ASKED", "carl --policy pair --bucket")
	text := o.run("top", "--count", "100", "--json").stdout
	if !json.Valid([]byte(text)) || strings.ContainsAny(text, "\x1b\u202e") {
		t.Errorf("--json prints %q", text)
	}
}

func TestBlockAndUnblock(t *testing.T) {
	o := newOperator(t)
	asClient := []string{"RL.CHECK", "192.0.2.7"}
	asAttribute := []string{"RL.CHECK", "alice", "ATTR", "address", "192.0.2.7"}
	o.run("block", "192.0.2.7", "--for", "1h").has(t, 0, "It ends at")
	o.expectDecision(false, asClient...)
	o.expectDecision(false, asAttribute...)
	o.expectDecision(true, "RL.CHECK", "192.0.2.8")

	o.run("block", "192.0.2.0/24").has(t, 0, "192.0.2.0/24")
	o.run("explain", "192.0.2.8").has(t, 0, "Blocked", "rlserver unblock --range 192.0.2.0/24\n")
	o.run("unblock", "192.0.2.7").has(t, 0, "still blocks", "rlserver unblock --range 192.0.2.0/24\n")
	o.expectDecision(false, asAttribute...)
	o.run("unblock", "192.0.2.0/24").has(t, 0, "removed")
	o.expectDecision(true, asClient...)
	o.expectDecision(true, asAttribute...)

	var result adminapi.ActionResult
	err := json.Unmarshal([]byte(o.run("block", "mallory", "--json").stdout), &result)
	if err != nil || result.After.Outcome != adminapi.OutcomeBlocked {
		t.Errorf("%+v, %v", result, err)
	}
	o.expectDecision(false, "RL.CHECK", "mallory")
}

// top lists a client by its name, even if a block denies it for something else in its requests.
func TestExplainFindsTheBlockThatTopLists(t *testing.T) {
	o := newOperator(t,
		"api LIMIT 100 WINDOW 1d",
		"closed SCOPE s LIMIT 0 ENDPOINT /closed",
		"trials SCOPE s LIMIT 0 TIER trial CLIENT carl CLIENT dan")
	o.run("block", "192.0.2.0/24").has(t, 0, "stored")
	o.expectDecision(false, "RL.CHECK", "ann", "ADDRESS", "192.0.2.7")
	o.expectDecision(false, "RL.CHECK", "bob", "ENDPOINT", "/closed")
	o.expectDecision(false, "RL.CHECK", "carl", "TIER", "trial")
	for client, block := range map[string]string{"ann": "block-address:192.0.2.0/24", "bob": "closed", "carl": "trials"} {
		o.run("top").has(t, 0, "  "+client+"\n")
		o.run("explain", client).has(t, 0, "Denied for some requests, by the policy "+block+".")
	}
	o.run("unblock", "ann").has(t, 0, "still blocks", "rlserver unblock --range 192.0.2.0/24\n")
	o.run("explain", "carl", "--policy", "trials", "--bucket", "carl").has(t, 0, "a request with the tier trial.")

	o.do(strings.Fields("RL.POLICY.SET partner SCOPE blocks EXEMPT CLIENT ann")...)
	o.do("RL.POLICY.DEL", "closed")
	o.do(strings.Fields("RL.POLICY.SET trials SCOPE s LIMIT 0 TIER trial CLIENT dan")...)
	for _, client := range []string{"ann", "bob", "carl", "eve"} {
		o.run("explain", client).has(t, 0, "is allowed by the policy api.")
	}
}

func TestBlockFromAFile(t *testing.T) {
	o := newOperator(t)
	file := func(text string) string { return servertest.WriteFile(t, "drop.txt", text) }
	expectBlocked := func(want ...bool) {
		t.Helper()
		for i, from := range []string{"198.51.100.9", "2001:db8::1", "203.0.113.5"} {
			o.expectDecision(!want[i], "RL.CHECK", from)
			o.expectDecision(!want[i], "RL.CHECK", "alice", "ATTR", "address", from)
		}
	}
	o.run("block", "--from", file("198.51.100.0/24 ; SBL1\n2001:db8::/32 ; SBL2\n")).has(t, 0, "")
	expectBlocked(true, true, false)
	o.run("block", "--from", file("203.0.113.5\n203.0.113\n")).
		has(t, 1, `drop.txt: line 2:`, `"203.0.113"`, "Nothing was changed")
	o.run("block", "--from", file("")).has(t, 1, "it has no address")
	expectBlocked(true, true, false)
	o.run("block", "--from", file("203.0.113.5\n2001:db8::/32\n"), "--for", "1d", "--shorten").has(t, 0, "It ends at")
	expectBlocked(false, true, true)

	o.run("block", "--from", "-", "--name", "piped").has(t, 0, "")
	o.run("unblock", "203.0.113.5").has(t, 0, "rlserver unblock --list drop\n")
	o.run("unblock", "--from", "elsewhere/drop.txt").has(t, 0, "removed")
	expectBlocked(false, false, false)
	o.expectDecision(false, "RL.CHECK", "192.0.2.200")
	o.run("unblock", "--list", "piped").has(t, 0, "removed")
	o.expectDecision(true, "RL.CHECK", "192.0.2.200")
}

func TestGrant(t *testing.T) {
	o := newOperator(t, "quota LIMIT 10 WINDOW 1y ALGO fixed-window")
	peek := []string{"RL.CHECK", "a/b", "COST", "15", "PEEK"}
	o.expectDecision(false, peek...)
	o.run("grant", "a/b", "5", "--policy", "quota").has(t, 0, "a/b has 5 extra units in quota until 2")
	o.expectDecision(true, peek...)
	o.run("explain", "a/b").has(t, 0, "15 of 15", "grant: 5")
	o.run("grant", "a/b", "0", "--policy", "quota").has(t, 0, "a/b has no grant in quota. Its earlier grant was 5.")
	o.expectDecision(false, peek...)
}

func TestMistakesChangeNothing(t *testing.T) {
	o := newOperator(t)
	for command, want := range map[string]string{
		"status n1":                          `want only flags, such as --url, got "n1"`,
		"top 5":                              "want only flags",
		"top --by most":                      "denied or asked",
		"explain":                            "want one WHO",
		"explain ''":                         "want one WHO",
		"explain a --attr user":              "want name=value",
		"reset a b":                          `got "a b"`,
		"reset --policy p":                   "want one WHO",
		"unblock a --list b":                 "want one WHO",
		"block a --from drop.txt":            "want one client, address or range",
		"block a --policy p":                 "--policy needs --bucket",
		"block a --name b":                   "--name needs --from",
		"block a --for ''":                   "must not be empty",
		"block a --for soon":                 `got "soon"`,
		"block --from -":                     "needs --name",
		"block --from missing.txt":           "missing.txt",
		"block 0.0.0.0/0":                    "would block every address",
		"block --client 10.0.0.0/8":          "is a range",
		"block 192.0.2.300":                  `got "192.0.2.300"`,
		"block '192.0.2.*'":                  `got "192.0.2.*"`,
		"block 192.0.2.0/33":                 `got "192.0.2.0/33"`,
		"block --bucket user:42":             "RL.ALLOW ignores policies",
		"grant a 5":                          "want CLIENT UNITS --policy NAME",
		"grant a 5,000 --policy p":           `got "5,000"`,
		"grant a 5 --policy p":               "must be the name of a policy",
		"grant 'a\xff' 5 --policy p":         "must be UTF-8",
		"explain --query key=a --tier other": "want one WHO",
	} {
		got := o.run(shellWords(t, command)...)
		if got.code != 1 || got.stdout != "" || !strings.Contains(got.stderr, want) {
			t.Errorf("%s: %+v, want %s", command, got, want)
		}
	}
	if list := o.run("policies", "export").stdout; strings.Contains(list, "name:") {
		t.Errorf("a policy was stored:\n%s", list)
	}
	o.run("status").has(t, 0, "Healthy.", " 16384 ")
}

// Another program's response is no success, and a lost response is no failure.
func TestResponsesOfOthers(t *testing.T) {
	other := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		_ = json.NewDecoder(r.Body).Decode(new(any))
		if r.URL.Path == adminapi.ResetPath {
			w.WriteHeader(http.StatusGatewayTimeout)
		}
		fmt.Fprint(w, `{"status": "ok"}`)
	}))
	defer other.Close()
	runAt(t, other.URL, "status").has(t, 1, "unexpected response from "+other.URL+"/v1/status")
	runAt(t, other.URL, "explain", "a", "--json").has(t, 1, "unexpected response")
	runAt(t, other.URL, "reset", "a").has(t, 2, "may have taken effect. Check with rlserver explain")
}

// The arguments that are printed for a subject name the same subject.
func FuzzArgumentsFor(f *testing.F) {
	f.Add("10.0.0.0/8", "", "")
	f.Add("-x", "p", "client=-x a='")
	f.Add("", "envoy:edge", "\xff")
	f.Fuzz(func(t *testing.T, client, policy, bucket string) {
		want := adminapi.Subject{Client: client, Policy: policy, Bucket: bucket}
		if client == bucket || (policy == "") != (bucket == "") {
			return
		}
		flags := config.NewFlagSet()
		var who subjectFlags
		who.register(flags)
		text := argumentsFor(want.Query().Encode())
		err := flags.Parse(splitQuoted(text))
		if got, ok := who.subject(flags.Args()); got != want || !ok || err != nil {
			t.Errorf("%+v is printed as %s, and read as %+v, %v", want, text, got, err)
		}
	})
}

// splitQuoted is shellWords for the output of shellQuote, without a process.
func splitQuoted(text string) (words []string) {
	for _, word := range regexp.MustCompile(`('[^']*'|\\'|[^ ])+`).FindAllString(text, -1) {
		words = append(words, regexp.MustCompile(`'([^']*)'|\\(')`).ReplaceAllString(word, "$1$2"))
	}
	return words
}
