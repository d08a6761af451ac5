package security_test

import (
	"cmp"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/rlserver/rlserver/internal/testing/servertest"
	"github.com/rlserver/rlserver/tests/harness"
)

var labelPattern = regexp.MustCompile(`sha256:[0-9a-f]{12}\b(-[0-9a-f]{4})?`)

// TestNoBucketHasASecret sends a marked secret in every way that selects a bucket, to three nodes. Each secret is
// limited by itself and leads an operator to its bucket, but no output, log, backup or file has it.
func TestNoBucketHasASecret(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T) {
		nodes := harness.BalancedNodes(t, harness.ProxyFlags("--log-level", "debug")...)
		harness.SetSecretWays(t, nodes...)
		web, surfaces := servertest.HTTPClient(t), map[string]string{}
		expect := func(what, got, want string) string {
			t.Helper()
			surfaces["outputs"] += got
			if !strings.Contains(strings.Join(strings.Fields(got), " "), want) {
				t.Errorf("%s: got %s, want %q", what, got, want)
			}
			return got
		}
		run := func(want string, args ...string) string {
			t.Helper()
			got := harness.Run(t, append(args, "--url", "http://"+nodes[0].AdminAddr)...)
			return expect(strings.Join(args, " "), got.Stdout+got.Stderr, want)
		}
		do := func(command, want string) { t.Helper(); expect(command, nodes[1].Do(t, command), want) }
		passes := func(way harness.SecretWay, want int) {
			t.Helper()
			if got := way.Passes(t, web, nodes[2].Server); got != want {
				t.Errorf("%s: %d requests passed, want %d", way.Name, got, want)
			}
		}
		do("CONFIG SET slowlog-log-slower-than 0 slowlog-max-len 1000", "OK")

		for _, way := range harness.SecretWays() {
			other := way
			other.Secret += "2"
			way.Send(t, web, nodes[0].Server)
			passes(way, harness.SecretLimit-1)
			passes(other, harness.SecretLimit)
			labels := labelPattern.FindAllString(run("sha256:", "top", "--policy", way.Name), -1)
			if len(labels) < 2 || labels[0] == labels[1] {
				t.Errorf("%s: top lists the labels %q", way.Name, labels)
			}
			if !strings.HasPrefix(way.Name, "envoy:") {
				run("sha256:", "usage", way.Name)
			}
			run(way.Name, "explain", way.Secret)
			who := cmp.Or(map[string]string{ // the secret is only a part of these names
				"endpoint": `--bucket=endpoint="GET /hooks/` + way.Secret + `/run"`,
				"session":  "--bucket=client=app session_id=" + way.Secret,
			}[way.Name], way.Secret)
			run("Buckets reset: 1.", "reset", who, "--policy", way.Name)
			servertest.Eventually(t, "no node repeats the denial", func() bool { return way.Send(t, web, nodes[2].Server) })
			passes(way, harness.SecretLimit-1)
		}

		do("RL.USAGE canary-a TIER header", "used :10")
		do("RL.USAGE app TIER token ATTR token canary-h", "used :10")
		do("RL.CHECK app TIER segment URI /hooks/canary-f-7f3K9xQ2", "[:0 ")
		run("Denied.", "explain", "app", "--tier", "session", "--attr", "session_id=canary-i")
		run("Denied.", "explain", "app", "--tier", "segment", "--endpoint", "GET /hooks/canary-f-7f3K9xQ2")
		run("Denied.", "explain", "--policy", "session", "--bucket", "client=app session_id=canary-i")
		run("Buckets reset: 1.", "reset", "app", "--policy", "session", "--attr", "session_id=canary-i")
		do("RL.INSPECT app POLICY token ATTR token canary-h", "remaining :0")
		do("RL.RESET app POLICY token ATTR token canary-h", ":1")
		do("RL.CLIENT.SET acme TIER header APIKEY canary-acme", ":")
		do("RL.CHECK canary-acme COST 4", "header")
		do("RL.EXPLAIN canary-acme URI /hooks/canary-f-7f3K9xQ2?q=canary-e ATTR session_id canary-i", "record acme")
		do("RL.USAGE acme", "used :4")

		header := harness.SecretWays()[0]
		label := labelPattern.FindString(run("sha256:", "explain", header.Secret))
		run("DENIED", "explain", label)
		run("Buckets reset: 1.", "reset", label, "--policy", header.Name)
		servertest.Eventually(t, "no node repeats the denial", func() bool { return header.Send(t, web, nodes[0].Server) })
		servertest.ExpectPut(t, "http://"+nodes[0].AdminAddr+"/admin/policies/"+header.Secret,
			`{"limit": 1000, "window": "1s"}`, http.StatusCreated, label)
		do("RL.RESET "+header.Secret+" POLICY header", ":1")
		for _, name := range []string{label, header.Secret} {
			header.Send(t, web, nodes[0].Server)
			run(label, "block", name)
			servertest.Eventually(t, "the block applies", func() bool { return !header.Send(t, web, nodes[0].Server) })
			run("Blocks removed: 1.", "unblock", name)
			servertest.Eventually(t, "the block has ended", func() bool { return header.Send(t, web, nodes[0].Server) })
		}
		header.Secret = "canary-acme"
		passes(header, harness.SecretLimit-4)

		do("SLOWLOG GET -1", "RL.EXPLAIN (redacted) URI /hooks/sha256:")
		do("RL.TOP DENIED POLICY *", "sha256:")
		run("reset", "history")
		backup := filepath.Join(t.TempDir(), "backup")
		run("", "backup", backup)
		data, err := os.ReadFile(backup)
		if surfaces["backup"] = string(data); err != nil || !labelPattern.Match(data) {
			t.Errorf("the backup has no label: %v", err)
		}
		for _, n := range nodes {
			for _, path := range []string{"/", "/clients", "/policies", "/history", "/metrics", "/v1/status"} {
				_, surfaces[n.Name+path] = servertest.HTTPGet(t, "http://"+n.AdminAddr+path, "", "")
			}
			n.Do(t, "RL.SAVE")
		}
		for _, n := range nodes {
			n.Kill(t)
			surfaces[n.Name+" log"], surfaces[n.Name+" files"] = n.Log.String(), harness.ReadAll(t, n.Dir)
		}
		for surface, text := range surfaces {
			for _, at := range regexp.MustCompile(`canary-`).FindAllStringIndex(text, 3) {
				t.Errorf("%s: a secret is shown: %q", surface, text[max(0, at[0]-100):min(at[1]+10, len(text))])
			}
		}
	})
}

// An operator knows a client by its label, and the customer by its API key. A grant or a plan for either applies to
// the requests and to the bill, and stores no secret.
func TestGrantsAndPlansFollowALabel(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T) {
		nodes := harness.BalancedNodes(t, harness.ProxyFlags()...)
		harness.SetSecretWays(t, nodes...)
		node, web, way := nodes[0], servertest.HTTPClient(t), harness.SecretWays()[0]
		expect := func(got, want string) {
			t.Helper()
			if !strings.Contains(strings.Join(strings.Fields(got), " "), want) {
				t.Errorf("got %s, want %q", got, want)
			}
		}
		run := func(args ...string) string {
			return harness.Run(t, append(args, "--url", "http://"+node.AdminAddr)...).Stdout
		}
		way.Passes(t, web, node.Server)
		label := labelPattern.FindString(run("usage", way.Name))
		for i, name := range []string{label, way.Secret} {
			run("grant", name, strconv.Itoa(3*(i+1)), "--policy", way.Name)
			<-time.After(2 * time.Second) // simulated; the cached denial ends
			if got := way.Passes(t, web, node.Server); got != 3 {
				t.Errorf("%d requests passed after the grant for %s, want 3", got, name)
			}
		}
		expect(run("usage", way.Name), label+" header 16 16 100%")
		expect(node.Do(t, "RL.USAGE "+way.Secret+" TIER header"), "limit :16 used :16")
		_, page := servertest.HTTPGet(t, "http://"+node.AdminAddr+"/?tier=header&client="+way.Secret, "", "")
		expect(page, `name="granted" value="6"`)
		if history := run("history"); strings.Contains(history, way.Secret) {
			t.Errorf("the history has the secret: %s", history)
		}

		run("clients", "set", label, "--tier", way.Name)
		expect(node.Do(t, "RL.USAGE "+way.Secret), "limit :16 used :16")
		if text := run("explain", way.Secret); strings.Count(text, "of 16") != 1 || strings.Contains(text, "of 10") {
			t.Errorf("want the bucket once, with its grant: %s", text)
		}
	})
}

// An ordinary name stays one while the owners of the buckets that its labels would have do not answer.
func TestNameIsNoSecretInAnOutage(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T) {
		nodes := harness.BalancedNodes(t)
		leader, others := harness.WaitLeader(t, nodes...)
		leader.Do(t, "RL.POLICY.SET quota LIMIT 10 WINDOW 1y ALGO fixed-window")
		leader.Do(t, "RL.POLICY.SET tokens PER token LIMIT 10 WINDOW 1m")
		others[0].Kill(t)
		var blocks sync.WaitGroup
		for i := range 12 {
			blocks.Go(func() {
				name := fmt.Sprint("mallory-", i)
				got := harness.Run(t, "block", name, "--url", "http://"+leader.AdminAddr)
				if !strings.Contains(got.Stdout, name) || !strings.HasPrefix(leader.Do(t, "RL.POLICY.GET block:"+name), "[name") {
					t.Errorf("block %s: %+v", name, got)
				}
			})
		}
		blocks.Wait()
	})
}

// After a data loss, every bucket of a strict policy counts as emptied, also one with a label that nobody has used.
func TestNameIsNoSecretAfterADataLoss(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T) {
		n := harness.NewNode(t, "n1")
		n.SecretFile = ""
		n.Start(t).ExpectReady(t)
		n.Do(t, "RL.POLICY.SET strict LIMIT 10 WINDOW 1y ALGO fixed-window ONLOSS empty FORCE")
		n.Do(t, "RL.POLICY.SET rate LIMIT 10 WINDOW 1h")
		n.Do(t, "RL.CHECK ada COST 3")
		n.Do(t, "RL.SAVE")
		n.Kill(t)
		n.Start(t).ExpectReady(t)
		for _, args := range [][]string{{"explain", "ada"}, {"reset", "ada", "--policy", "rate"}, {"block", "ada"}, {"usage", "strict"}} {
			got := harness.Run(t, append(args, "--url", "http://"+n.AdminAddr)...)
			if got.Exit != 0 || !strings.Contains(got.Stdout, "ada") || labelPattern.MatchString(got.Stdout) {
				t.Errorf("%s: %+v", args, got)
			}
		}
	})
}

func TestVisitorCannotMakeItsNameASecret(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T) {
		n := harness.NewNode(t, "n1")
		n.SecretFile = ""
		n.Start(t).ExpectReady(t)
		n.Do(t, "RL.POLICY.SET keys PER query.key LIMIT 10 WINDOW 1h")
		n.Do(t, "RL.CHECK mallory URI /?key=mallory")
		got := harness.Run(t, "block", "mallory", "--url", "http://"+n.AdminAddr)
		if reply := n.Do(t, "RL.CHECK mallory"); !strings.HasPrefix(reply, "[:0 ") {
			t.Errorf("after %+v, the check gets %s", got, reply)
		}
	})
}
