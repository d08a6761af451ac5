package faults_test

import (
	"html"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/rlserver/rlserver/internal/testing/servertest"
	"github.com/rlserver/rlserver/state"
	"github.com/rlserver/rlserver/tests/harness"
)

const noCopy = "the cluster has no copy of "

// expectCommand runs a subcommand on a node, checks its exit code and its errors, and returns its output.
// Without texts, it must print no error.
func expectCommand(t *testing.T, n *harness.Node, command string, exit int, texts ...string) string {
	t.Helper()
	result := harness.Run(t, append(strings.Fields(command), "--url", "http://"+n.AdminAddr)...)
	asExpected := result.Exit == exit && (len(texts) > 0 || result.Stderr == "")
	for _, text := range texts {
		asExpected = asExpected && strings.Contains(result.Stderr, text)
	}
	if !asExpected {
		t.Errorf("%s: got exit code %d and %q, want %d and %q", command, result.Exit, result.Stderr, exit, texts)
	}
	return result.Stdout
}

// backUp writes a backup, and returns its path and a check that it has not changed since.
func backUp(t *testing.T, n *harness.Node) (path string, expectUntouched func()) {
	t.Helper()
	path = filepath.Join(t.TempDir(), "backup")
	expectCommand(t, n, "backup "+path, 0)
	before, _ := os.ReadFile(path)
	return path, func() {
		t.Helper()
		if after, err := os.ReadFile(path); err != nil || string(after) != string(before) {
			t.Errorf("the backup had %d bytes, and now has %d: %v", len(before), len(after), err)
		}
	}
}

func TestCommandsRefuseWhileSlotsHaveNoCopy(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T) {
		s, gateway := newClusterWithGateway(t, 5)
		q := s.newQuotas(t, 300, loosely)
		s.Nodes[0].Do(t, "RL.CLIENT.SET acme TIER pro")
		q.useAll(s.Nodes[0], 40)
		file, expectUntouched := backUp(t, s.Nodes[0])
		s.Nodes[0].Do(t, "RL.CLIENT.DEL acme")
		q.useAll(s.Nodes[0], 20)
		alive, dead := s.loseTwo(t)
		n := alive[0]
		q.useAll(n, 10)
		awaited := "while it awaits " + dead[0].Name + ", " + dead[1].Name
		refusal := []string{noCopy, awaited, "--incomplete"}
		warning := []string{"warning: " + noCopy, awaited}

		expectCommand(t, n, "backup "+file, 1, refusal...)
		expectUntouched()
		expectCommand(t, n, "backup --incomplete "+file+"2", 0, warning...)
		for _, list := range []string{"usage quota", "usage quota --previous --format csv", "usage quota --format json"} {
			for _, asked := range []*harness.Node{n, gateway} {
				if out := expectCommand(t, asked, list, 1, refusal...); out != "" {
					t.Errorf("%s has printed %q", list, out)
				}
				expectCommand(t, asked, list+" --incomplete", 0, warning...)
			}
		}
		for _, path := range []string{"/v1/backup", "/v1/usage/quota", "/v1/usage/quota/previous"} {
			if status, body := servertest.HTTPGet(t, "http://"+n.AdminAddr+path, "", ""); status != http.StatusConflict {
				t.Errorf("%s: %d %.200q", path, status, body)
			}
		}

		copied := filepath.Join(dead[0].Dir, "buckets")
		for _, args := range []string{file, "--force " + file, "--dry-run " + file, "--buckets " + copied} {
			expectCommand(t, n, "restore "+args, 1, append(refusal, "Nothing was changed")...)
		}
		expectCommand(t, n, "restore --dry-run --incomplete "+file, 0, warning...)
		expectCommand(t, n, "clients get acme", 1, "no record")
		expectCommand(t, n, "restore --only policies,clients "+file, 0)
		expectCommand(t, n, "clients get acme", 0)

		for path, text := range map[string]string{
			"/clients?usage=quota":                 `href="/clients?incomplete=true&amp;usage=quota"`,
			"/clients?usage=quota&incomplete=true": "Warning: " + noCopy,
			"/?client=acme":                        awaited,
			"/v1/explain?client=acme":              awaited,
		} {
			if !strings.Contains(adminGet(t, n, path), text) {
				t.Errorf("%s lacks %q", path, text)
			}
		}
		policies := servertest.WriteFile(t, "policies.yaml", "policies: [{name: other, limit: 1, window: 1s}]")
		result := harness.Run(t, "policies", "apply", policies, "--dry-run", "--url", "http://"+n.AdminAddr)
		if !strings.Contains(result.Stdout+result.Stderr, "at least 300 clients") {
			t.Errorf("policies apply: %+v", result)
		}

		startTogether(t, dead...)
		s.expectHealed(t)
		q.expectExact(n)
		expectCommand(t, n, "usage quota --incomplete", 0)
		expectCommand(t, n, "restore "+file, 0)
	})
}

// The commands begin before the takeover, and wait for it.
func TestTakeoverDuringCommands(t *testing.T) {
	servertest.Long(t)
	for command, exit := range map[string]int{"backup": 1, "restore": 2} {
		t.Run(command, func(t *testing.T) {
			servertest.Simulate(t, func(t *testing.T) {
				s := newTestClusterOf(t, 5, nil)
				s.newQuotas(t, 300, loosely).useAll(s.Nodes[0], 40)
				file, expectUntouched := backUp(t, s.Nodes[0])
				settle(t, s.Nodes...)
				alive, dead := split(t, s.Nodes)
				killAll(t, dead...)
				expectCommand(t, alive[0], command+" "+file, exit, noCopy)
				expectUntouched()
			})
		})
	}
}

func TestUndoOfWindowsIsRefusedWhileSlotsHaveNoCopy(t *testing.T) {
	servertest.Long(t)
	servertest.Simulate(t, func(t *testing.T) {
		s := newTestClusterOf(t, 5, nil)
		q := s.newQuotas(t, 300, loosely)
		s.Nodes[0].Do(t, "RL.POLICY.SET quota LIMIT 1000 WINDOW 1mo ALGO fixed-window ZONE Asia/Tokyo "+loosely) // change 2
		s.Nodes[0].Do(t, "RL.POLICY.SET login TIER login LIMIT 1 WINDOW 1s")                                     // change 3
		s.Nodes[0].Do(t, "RL.POLICY.SET trial TIER trial LIMIT 1 WINDOW 1d")
		s.Nodes[0].Do(t, "RL.POLICY.SET trial TIER trial LIMIT 1 WINDOW 1s") // change 5
		harness.WaitPolicy(t, s.Nodes, "trial")
		q.useAll(s.Nodes[0], 60)
		alive, dead := s.loseTwo(t)
		for _, flag := range []string{"", "--force", "--dry-run"} {
			expectCommand(t, alive[0], "undo 2 "+flag, 1, noCopy, dead[0].Name, dead[1].Name, "--incomplete")
		}
		expectCommand(t, alive[0], "undo 2 --dry-run --incomplete", 0, "warning: "+noCopy)
		expectCommand(t, alive[0], "undo 3", 0)
		undoIncompletelyOnThePage(t, alive[0], "/history?id=5")
		startTogether(t, dead...)
		s.expectHealed(t)
		expectCommand(t, alive[0], "undo 2", 0)
		alive[0].Do(t, "RL.POLICY.SET later TIER later LIMIT 1 WINDOW 1s") // whoever knows it also knows the undo
		harness.WaitPolicy(t, s.Nodes, "later")
		q.expectExact(alive[0])
	})
}

// undoIncompletelyOnThePage follows the link in the page's refusal of an undo, and confirms the plan behind it.
func undoIncompletelyOnThePage(t *testing.T, n *harness.Node, change string) {
	t.Helper()
	find := func(path, expression string) []string {
		t.Helper()
		found := regexp.MustCompile(expression).FindStringSubmatch(html.UnescapeString(adminGet(t, n, path)))
		if found == nil {
			t.Fatalf("%s lacks %s", path, expression)
		}
		return found
	}
	link := find(change+"&confirm=undo", noCopy+`.*href="([^"]*)">Plan it without`)[1]
	form := find(link, `(?s)Warning: <bdi>`+noCopy+`.*?action="([^"]*)".*?name="plan" value="(\w+)"`)
	for _, post := range []struct {
		path   string
		status int
	}{{change, http.StatusConflict}, {form[1], http.StatusOK}} {
		body := strings.NewReader("plan=" + form[2])
		request, err := http.NewRequestWithContext(t.Context(), http.MethodPost, "http://"+n.AdminAddr+post.path, body)
		if err != nil {
			t.Fatal(err)
		}
		request.Header.Set("Sec-Fetch-Site", "same-origin")
		response, err := servertest.HTTPClient(t).Do(request)
		if err != nil {
			t.Fatal(err)
		}
		response.Body.Close()
		if response.StatusCode != post.status {
			t.Errorf("%s: got %d, want %d", post.path, response.StatusCode, post.status)
		}
	}
}

func TestRefundIsRefusedWhileItsSlotHasNoCopy(t *testing.T) {
	servertest.Long(t)
	servertest.Simulate(t, func(t *testing.T) {
		s, gateway := newClusterWithGateway(t, 5)
		q := s.newQuotas(t, 300, loosely)
		q.useAll(s.Nodes[0], 100)
		q.send(s.Nodes[0], "RL.ALLOW %s 100 30d COST 100")
		alive, dead := s.loseTwo(t)
		lacking, _ := q.compare(alive[0])
		for _, n := range append(alive[:3:3], gateway) {
			refused := 0
			for i, reply := range q.send(n, "RL.REFUND %s 10 POLICY quota") {
				if strings.HasPrefix(reply, "-TRYAGAIN slot ") && strings.Contains(reply, "nothing was changed") {
					refused++
				} else {
					q.used[i] -= 10
				}
			}
			if refused != lacking || refused == 0 {
				t.Errorf("%s has refused %d refunds, and %d quotas lack their count", n.Name, refused, lacking)
			}
		}
		refused := 0
		for i := range q.used {
			replies, err := exchange(t, alive[0], "MULTI", "RL.REFUND "+quotaClient(i)+" 10", "EXEC")
			if err != nil {
				t.Fatal(err)
			}
			refused += strings.Count(replies[2], "-TRYAGAIN slot ")
		}
		if refused == 0 {
			t.Error("no refund for a key was refused inside MULTI")
		}
		startTogether(t, dead...)
		s.expectHealed(t)
		q.expectExact(alive[0])
	})
}

// The Raft log learns only a moment after a takeover that the replicas had copies.
func TestNothingIsRefusedAfterOneOfThreeFails(t *testing.T) {
	servertest.Long(t)
	servertest.Simulate(t, func(t *testing.T) {
		s := newTestCluster(t, nil)
		q := s.newQuotas(t, 300, loosely)
		q.useAll(s.Nodes[0], 40)
		settle(t, s.Nodes...)
		n, other := s.Nodes[0], s.Nodes[1]
		s.Nodes[2].Kill(t)
		n.ExpectLog(t, "took over slots of a dead node; its last changes are lost")
		servertest.Eventually(t, "the takeover", func() bool { return n.SlotsOwned(t)+other.SlotsOwned(t) == state.Slots })
		for _, reply := range q.send(n, "RL.REFUND %s 10 POLICY quota") {
			if reply != "[:10 :70]" {
				t.Fatalf("a refund got %s", reply)
			}
		}
		if out := expectCommand(t, n, "usage quota --format csv", 0); strings.Count(out, ",100,30,") != 300 {
			t.Errorf("usage: %.200q", out)
		}
		file, _ := backUp(t, n)
		expectCommand(t, n, "restore "+file, 0)
	})
}
