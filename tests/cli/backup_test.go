package cli_test

import (
	"bytes"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/rlserver/rlserver/internal/testing/servertest"
	"github.com/rlserver/rlserver/tests/harness"
)

// expectRun runs a subcommand against a node, and checks its exit code and that its output matches patterns.
// Runs of spaces count as one.
func expectRun(t *testing.T, n *harness.Node, command string, exit int, patterns ...string) {
	t.Helper()
	r := harness.Run(t, append(strings.Fields(command), "--url", "http://"+n.AdminAddr)...)
	output := regexp.MustCompile(" +").ReplaceAllString(r.Stdout+r.Stderr, " ")
	matched := !strings.Contains(output, "\r") // progress is only for a terminal
	for _, pattern := range patterns {
		matched = matched && regexp.MustCompile(pattern).MatchString(output)
	}
	if r.Exit != exit || !matched {
		t.Fatalf("rlserver %s: exit %d, want %d and %q:\n%s", command, r.Exit, exit, patterns, output)
	}
}

func standalone(t *testing.T, flags ...string) *harness.Node {
	t.Helper()
	n := &harness.Node{Name: "alone", Dir: filepath.Join(t.TempDir(), "data")}
	n.Start(t, harness.ProxyFlags(flags...)...).ExpectReady(t)
	return n
}

// newCluster starts nodes that share the slots from the beginning.
func newCluster(t *testing.T, size int, flags ...string) (nodes []*harness.Node) {
	t.Helper()
	var peers []string
	for range size {
		peers = append(peers, servertest.FreeAddr(t))
	}
	for i, bus := range peers {
		n := harness.NewNode(t, fmt.Sprint("n", i+1))
		n.Flags = append(harness.ProxyFlags("--on-error", "error"), flags...)
		nodes = append(nodes, n.Start(t, "--bus-addr", bus, "--peers", strings.Join(peers, ","), "--bootstrap-expect", fmt.Sprint(size)))
	}
	for _, n := range nodes {
		n.ExpectReady(t)
	}
	harness.WaitBalanced(t, nodes)
	return nodes
}

// midMonth is an anchor whose window neither ends nor begins during a simulated test.
const midMonth = "1999-12-15"

// quotas maps commands without COST to the units that they have used.
type quotas map[string]int

// monthlyQuotas returns 600 buckets of a policy.
func monthlyQuotas(t *testing.T, n *harness.Node) quotas {
	t.Helper()
	expectReply(t, n, "RL.POLICY.SET monthly LIMIT 100 WINDOW 1mo ALGO fixed-window TIER pro ANCHOR "+midMonth, ":")
	q := quotas{}
	for i := range 600 {
		q[fmt.Sprintf("RL.CHECK customer%d TIER pro", i)] = 1 + i%100
	}
	return q
}

func expectReply(t *testing.T, n *harness.Node, command, want string) {
	t.Helper()
	if got := n.Do(t, command); !strings.HasPrefix(got, want) {
		t.Fatalf("%s: got %s, want %s", command, got, want)
	}
}

func (q quotas) charge(t *testing.T, n *harness.Node) {
	t.Helper()
	c := harness.Dial(t, n.Addr, nil)
	for command, used := range q {
		c.Expect(t, fmt.Sprint(command, " COST ", used), "[:1 ")
	}
}

func (q quotas) check(t *testing.T, n *harness.Node) {
	t.Helper()
	c := harness.Dial(t, n.Addr, nil)
	for command, used := range q {
		var allowed, limit, remaining int
		reply := c.Do(t, command+" COST 0")
		if _, err := fmt.Sscanf(reply, "[:%d :%d :%d ", &allowed, &limit, &remaining); err != nil || limit-remaining != used {
			t.Fatalf("%s on %s: %s, want %d used units", command, n.Name, reply, used)
		}
	}
}

// askEnvoy charges one unit of a caller, and checks the reply.
func askEnvoy(t *testing.T, n *harness.Node, want string) {
	t.Helper()
	call := `{"domain": "edge", "descriptors": [{"entries": [{"key": "user", "value": "eve"}]}]}`
	r, _ := http.NewRequestWithContext(t.Context(), http.MethodPost, "http://"+n.HTTPAddr+"/json", strings.NewReader(call))
	r.Close = true
	response, err := servertest.HTTPClient(t).Do(r)
	if err != nil {
		t.Fatal(err)
	}
	defer response.Body.Close()
	if body, _ := io.ReadAll(response.Body); !bytes.Contains(bytes.ReplaceAll(body, []byte(" "), nil), []byte(want)) {
		t.Errorf("Envoy's call on %s: %s, want %s", n.Name, body, want)
	}
}

// fill stores something of every kind, and returns the buckets that a restore must bring back exactly.
func fill(t *testing.T, nodes []*harness.Node) quotas {
	t.Helper()
	n := nodes[0]
	q := monthlyQuotas(t, n)
	servertest.ExpectPut(t, "http://"+n.AdminAddr+"/v1/envoy",
		"domain: edge\ncharge: allowed\ndescriptors: [{key: user, rate_limit: {unit: year, requests_per_unit: 9, algo: token-bucket}}]", 200, "")
	expectReply(t, n, "RL.CLIENT.SET acme TIER pro APIKEY secret ANCHOR "+midMonth, ":")
	expectReply(t, n, "RL.GRANT acme 50 POLICY monthly", "[")
	expectReply(t, n, "RL.POLICY.SET login LIMIT 1 WINDOW 10ms PENALTY 1h TIER login", ":")
	expectReply(t, n, "RL.POLICY.SET exact LIMIT 100 WINDOW 366d ONLOSS empty TIER exact FORCE", ":")
	expectReply(t, n, "RL.POLICY.SET ban LIMIT 0 CLIENT mallory EXPIRES 1h", ":")
	harness.WaitPolicy(t, nodes, "ban")
	q["RL.CHECK anyone APIKEY secret"] = 120
	for _, algo := range []string{"token-bucket", "leaky-bucket", "sliding-log", "sliding-window", "fixed-window"} {
		for i := range 20 {
			q[fmt.Sprintf("RL.ALLOW %s\xff%d 100 366d ALGO %s", algo, i, algo)] = 1 + i
		}
	}
	q.charge(t, n)
	askEnvoy(t, n, `"limitRemaining":8`)
	expectReply(t, n, "RL.CHECK guesser TIER login COST 2", "[:0 ")
	expectReply(t, n, "RL.CHECK bank TIER exact", "[:1 ")
	expectReply(t, n, "RL.ALLOW tokens 100 366d ID job COST 60", "[:1 ")
	return q
}

func TestBackupUnderLoadRestoresIntoOneNodeAndFive(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T) {
		three := newCluster(t, 3)
		q := fill(t, three)
		file := filepath.Join(t.TempDir(), "backup")
		const busy = "RL.ALLOW busy 1000000000 366d ALGO sliding-window"
		load := harness.StartLoad(t, three, 4, busy)
		servertest.Eventually(t, "load", func() bool { return load.Allowed.Load() > 100 })
		before := load.Allowed.Load()
		expectRun(t, three[1], "backup "+file, 0, "4 policies, 1 domain, 1 client, 1 grant, 706 buckets")
		after, _ := load.Stop()
		load.ExpectNoErrors()
		if info, err := os.Stat(file); err != nil || runtime.GOOS != "windows" && info.Mode() != 0o600 {
			t.Errorf("the file: %v, %v", info, err)
		}

		t.Log("without a majority, the earlier file stays")
		three[0].Kill(t)
		three[2].Kill(t)
		expectRun(t, three[1], "backup "+file, 1, "was not written")
		three[1].Kill(t)
		if all, _ := os.ReadDir(filepath.Dir(file)); len(all) != 1 {
			t.Errorf("the directory has %v", all)
		}

		verify := func(n *harness.Node, sameAndKept string) {
			harness.WaitPolicy(t, []*harness.Node{n}, "monthly")
			expectRun(t, n, "restore "+file, 0, "policies 0 0 4", "domains 0 0 1", "clients 0 0 1", "grants 0 0 1",
				"buckets 0 [01] "+sameAndKept+" 0 0")
			q.check(t, n)
			askEnvoy(t, n, `"limitRemaining":7`)
			expectReply(t, n, "RL.CHECK guesser TIER login", "[:0 ")
			expectReply(t, n, "RL.CHECK mallory", "[:0 ")
			expectReply(t, n, "RL.CHECK bank TIER exact", "[:0 :100 :0 ")
			expectReply(t, n, "RL.CHECK other-bank TIER exact", "[:1 :100 :99 ")
			expectReply(t, n, "RL.ALLOW tokens 100 366d ID job COST 10 END", "[:1 :100 :90 ")
			var left int64
			if _, err := fmt.Sscanf(n.Do(t, busy+" COST 0"), "[:1 :1000000000 :%d", &left); err != nil || 1e9-left < before || 1e9-left > after {
				t.Errorf("the busy key has %d used units, want %d to %d (%v)", 1e9-left, before, after, err)
			}
		}
		one := standalone(t)
		expectRun(t, one, "restore "+file, 0, "policies 4 0 0", "buckets 706 0 0", "1 strict bucket starts empty")
		verify(one, "70[56] 0")

		t.Log("five nodes, while the last one receives its slots")
		five := newCluster(t, 4)
		five = append(five, harness.NewNode(t, "n5").Start(t, append(five[0].Flags, "--join", five[0].BusAddr)...))
		five[4].ExpectReady(t)
		servertest.Eventually(t, "the first handover", func() bool { return five[4].SlotsOwned(t) > 0 })
		expectRun(t, five[4], "restore "+file, 0, "policies 4 0 0")
		// A bucket earns no units in transit, so after a handover it may have less left than the backup.
		verify(five[3], `\d+ \d+`)
	})
}

// Each node that stops hands its slots to the others, so no directory has the slots that it began with.
func TestRestoreDirectoriesOfNodesStoppedInTurn(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T) {
		old := newCluster(t, 3)
		q := monthlyQuotas(t, old[0])
		harness.WaitPolicy(t, old, "monthly")
		q.charge(t, old[0])
		command := "restore --buckets"
		for _, n := range old {
			n.Stop(t)
			command += " " + filepath.Join(n.Dir, "buckets")
		}
		nodes := newCluster(t, 3)
		monthlyQuotas(t, nodes[0])
		harness.WaitPolicy(t, nodes, "monthly")
		expectRun(t, nodes[1], command, 0, "buckets 600 0 0 0 0 0")
		q.check(t, nodes[2])
	})
}

// A reset leaves a mark while slots have no copy. It means nothing in another cluster.
func TestRestoreOfDirectoriesLeavesMarksBehind(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T) {
		old := newCluster(t, 3)
		expectReply(t, old[0], "RL.POLICY.SET rate LIMIT 100 WINDOW 23h", ":")
		harness.WaitPolicy(t, old, "rate")
		old[2].Kill(t)
		<-time.After(10 * time.Second)
		for i := range 30 {
			old[0].Do(t, fmt.Sprintf("RL.RESET c%d POLICY rate", i))
		}
		<-time.After(2 * time.Second)
		command := "restore --buckets"
		var entries string
		for _, n := range old[:2] {
			n.Kill(t)
			command += " " + filepath.Join(n.Dir, "buckets")
			files, _ := filepath.Glob(filepath.Join(n.Dir, "buckets", "*.journal"))
			for _, file := range files {
				text, _ := os.ReadFile(file)
				entries += string(text)
			}
		}
		if !strings.Contains(entries, "\x80\x80\x00p") {
			t.Fatal("the directories have no mark")
		}
		expectRun(t, standalone(t), command, 0, "buckets 0 0 0 0 0 0")
	})
}

func TestRestoreMergesOrForces(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T) {
		n, file := standalone(t), filepath.Join(t.TempDir(), "backup")
		set := func(commands ...string) {
			for _, command := range commands {
				if reply := n.Do(t, command); strings.HasPrefix(reply, "-") {
					t.Fatalf("%s: %s", command, reply)
				}
			}
		}
		set("RL.POLICY.SET api LIMIT 5 WINDOW 1h", "RL.POLICY.SET gone LIMIT 0 CLIENT x", "RL.POLICY.SET ban LIMIT 0 CLIENT y",
			"RL.CLIENT.SET acme TIER free", "RL.ALLOW more 100 366d COST 10", "RL.ALLOW less 100 366d COST 10")
		expectRun(t, n, "backup "+file, 0)
		set("RL.POLICY.SET api LIMIT 6 WINDOW 1h", "RL.POLICY.DEL gone",
			"RL.POLICY.DEL ban", "RL.POLICY.SET ban LIMIT 0 CLIENT y EXPIRES 1h",
			"RL.POLICY.SET newer LIMIT 0 CLIENT z", "RL.CLIENT.SET acme TIER pro",
			"RL.ALLOW more 100 366d COST 5", "RL.RESET less", "RL.ALLOW less 100 366d COST 1", "RL.ALLOW new 100 366d")
		expect := func(more, less int, policies map[string]int, tier string) {
			t.Helper()
			quotas{"RL.ALLOW more 100 366d": more, "RL.ALLOW less 100 366d": less, "RL.ALLOW new 100 366d": 1}.check(t, n)
			n.ExpectPolicies(t, policies)
			if got := n.Do(t, "RL.CLIENT.GET acme"); !strings.Contains(got, "tier "+tier) {
				t.Errorf("the client is %s, want the tier %s", got, tier)
			}
		}
		careful := []string{
			`policy "api" differs, and stays as it is: LIMIT 6 -> 5`, `client "acme" differs, and stays`,
			"policies 1 0 0 2 0 0", "buckets 0 1 0 1 0 0",
		}
		expectRun(t, n, "restore --dry-run "+file, 0, append(careful, "Nothing was changed")...)
		expectRun(t, n, "restore --dry-run --force "+file, 0, "policies 1 2 0 0 0 0", "buckets 0 2 0 0 0 0")
		expect(15, 1, map[string]int{"api": 6, "ban": 0, "newer": 0}, "pro")
		expectRun(t, n, "restore "+file, 0, careful...)
		expect(15, 10, map[string]int{"api": 6, "ban": 0, "gone": 0, "newer": 0}, "pro")
		expectRun(t, n, "restore --force "+file, 0, `policy "ban" differs, and the backup's version wins: EXPIRES `)
		expect(10, 10, map[string]int{"api": 5, "ban": 0, "gone": 0, "newer": 0}, "free")
		expectRun(t, n, "restore "+file, 0, "policies 0 0 3 0 0 0", "buckets 0 0 2 0 0 0")
		if log := n.Log.String(); !strings.Contains(log, `"action":"restore","user":"default"`) {
			t.Errorf("the log has no restore:\n%s", log)
		}
	})
}

func TestDamagedBackupChangesNothing(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T) {
		source, target, dir := standalone(t), standalone(t, "--max-log", "10"), t.TempDir()
		file, copied := filepath.Join(dir, "backup"), filepath.Join(dir, "copy")
		monthlyQuotas(t, source).charge(t, source)
		expectReply(t, source, "RL.POLICY.SET log LIMIT 11 WINDOW 1s ALGO sliding-log TIER x", ":")
		expectRun(t, source, "backup "+file, 0)
		source.Stop(t)
		if err := os.CopyFS(copied, os.DirFS(source.Dir)); err != nil {
			t.Fatal(err)
		}
		snapshots, _ := filepath.Glob(filepath.Join(copied, "buckets", "*.snapshot"))
		for path, command := range map[string]string{file: "restore " + file, snapshots[0]: "restore --buckets " + copied} {
			intact, err := os.ReadFile(path)
			if err != nil {
				t.Fatal(err)
			}
			flipped := bytes.Clone(intact)
			flipped[len(flipped)-100] ^= 1
			for _, damaged := range [][]byte{intact[:len(intact)-1], intact[:len(intact)/2], flipped, nil} {
				servertest.ReplaceFile(t, path, damaged)
				expectRun(t, target, command, 1, filepath.Base(path)+".* (damaged|incomplete)", "Nothing was changed")
				if now, _ := os.ReadFile(path); !bytes.Equal(now, damaged) {
					t.Errorf("%s was changed", path)
				}
			}
			servertest.ReplaceFile(t, path, intact)
		}
		expectRun(t, target, "restore "+copied, 1, "add --buckets")
		expectRun(t, target, "restore --buckets "+copied+" "+t.TempDir(), 1, "no .snapshot or .journal")
		expectRun(t, target, "backup "+snapshots[0], 1, "exists and is not a backup")
		expectRun(t, target, "backup "+dir, 1, "is a directory")
		expectRun(t, target, "backup "+filepath.Join(dir, "empty"), 0, "0 policies, 0 domains, 0 clients, 0 grants, 0 buckets")

		expectRun(t, target, "restore "+file, 2, `policy "log" cannot be restored: LIMIT must be at most 10 `, "buckets 600 0")
	})
}

func TestRestoreOnlySomeKinds(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T) {
		from, to := standalone(t), standalone(t)
		q := fill(t, []*harness.Node{from})
		file := filepath.Join(t.TempDir(), "file")
		expectRun(t, from, "backup "+file, 0)
		restore := "restore " + file
		expectRun(t, to, restore+" --only policies,keys", 1, `want policies, domains, clients, grants or buckets, got "keys"`)
		expectRun(t, to, restore+" --only=", 1, `got ""`)
		expectRun(t, to, restore+" --buckets --only clients", 1, "nothing but buckets")
		expectRun(t, to, restore+" --only domains --dry-run", 0, "REFUSED\ndomains 1 .*\nThis was a dry run")
		expectRun(t, to, restore+" --only Clients,policies", 0, "REFUSED\npolicies 4 .*\nclients 1 .*\n$")
		expectReply(t, to, "DBSIZE", ":0")
		expectRun(t, to, restore+" --only grants --only buckets", 0, "REFUSED\ngrants 1 .*\nbuckets 7")
		q.check(t, to)
		expectRun(t, to, restore+" --dry-run", 0, "policies 0 0 4 .*\ndomains 1 0 0 .*\nclients 0 0 1 .*\ngrants 0 0 1 ")
	})
}
