package buckets_test

import (
	"crypto/sha256"
	"fmt"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/rlserver/rlserver/decide"
	"github.com/rlserver/rlserver/policy"
	"github.com/rlserver/rlserver/tests/memcluster"
)

const daily = " WINDOW 1d ALGO fixed-window"

var usageRow = regexp.MustCompile(`\["policy" "([^"]*)" "limit" (\d+) "used" (\d+)[^\]]*?( "per" "(?:[^"\\]|\\.)*")?(?: "previous" .*?)?\]`)

// expectAll checks the reply to RL.USAGE with ALL on every node. A row is "policy used/limit", and then any per.
func expectAll(t *testing.T, c *memcluster.Cluster, request string, want ...string) {
	t.Helper()
	for i, n := range c.Nodes {
		reply := n.Send("RL.USAGE " + request + " ALL")
		var got []string
		for _, m := range usageRow.FindAllStringSubmatch(reply, -1) {
			got = append(got, m[1]+" "+m[3]+"/"+m[2]+strings.TrimPrefix(m[4], ` "per"`))
		}
		if fmt.Sprintf("%q", got) != fmt.Sprintf("%q", want) || !strings.HasPrefix(reply, "[") {
			t.Errorf("node %d, %s:\n got %q\nwant %q\n%s", i, request, got, want, reply)
		}
	}
}

func TestAllListsTheBucketsOfAPlan(t *testing.T) {
	const tokens = " SCOPE tokens BUCKET tokens ENDPOINT /chat/**" + monthly
	c := usageCluster(t,
		"RL.POLICY.SET anonymous LIMIT 5"+daily,
		"RL.POLICY.SET pro-rate TIER pro LIMIT 50"+daily,
		"RL.POLICY.SET free-tokens TIER free LIMIT 1000"+tokens,
		"RL.POLICY.SET pro-tokens TIER team TIER pro LIMIT 200000"+tokens,
		"RL.POLICY.SET images SCOPE images ATTR model image-* LIMIT 9"+daily,
		"RL.POLICY.SET us SCOPE region ATTR region us LIMIT 8"+daily,
		"RL.POLICY.SET everybody SCOPE all PER - LIMIT 1000000"+daily,
		"RL.POLICY.SET trial SCOPE trial MODE shadow LIMIT 1"+daily,
		"RL.POLICY.SET other SCOPE other CLIENT globex LIMIT 1"+daily,
		"RL.CLIENT.SET acme TIER pro ATTR region eu APIKEY secret",
		"RL.CHECK acme ENDPOINT /chat/a COST 40")
	for _, request := range []string{"acme", "acme TIER free ENDPOINT /other", "192.0.2.7 APIKEY secret PREVIOUS"} {
		expectAll(t, c, request, "pro-rate 40/50", "images 0/9", "pro-tokens 40/200000")
	}
	c.Nodes[0].MustSend("RL.CLIENT.SET acme TIER free", "RL.GRANT acme 5 POLICY tokens")
	expectAll(t, c, "acme", "anonymous 40/5", "images 0/9", "free-tokens 40/1005")

	c.Nodes[0].MustSend("RL.POLICY.SET ban CLIENT acme LIMIT 0", "RL.POLICY.SET gift EXEMPT SCOPE images CLIENT acme")
	expectAll(t, c, "acme", "ban 0/0", "anonymous 40/5", "free-tokens 40/1005")
}

func TestAllWithoutAKnownTier(t *testing.T) {
	c := usageCluster(t,
		"RL.POLICY.SET free TIER free LIMIT 10"+daily,
		"RL.POLICY.SET pro TIER pro LIMIT 20 BUCKET pro"+daily,
		"RL.CHECK alice TIER pro COST 3")
	expectAll(t, c, "alice", "pro 3/20")
	expectAll(t, c, "alice TIER free", "free 0/10")
	expectAll(t, c, "bob")
	c.Advance(oneDay)
	expectAll(t, c, "alice")
	expectAll(t, c, "alice PREVIOUS", "pro 0/20")
}

func TestAllFindsThePolicyThatWins(t *testing.T) {
	c := usageCluster(t,
		"RL.POLICY.SET files ENDPOINT /a ENDPOINT /b LIMIT 1"+daily,
		"RL.POLICY.SET hidden ENDPOINT /a LIMIT 2 PRIORITY -1"+daily,
		"RL.POLICY.SET own CLIENT acme ENDPOINT /a LIMIT 3"+daily,
		"RL.POLICY.SET plan SCOPE s BUCKET b ENDPOINT /c LIMIT 4"+daily,
		"RL.POLICY.SET deal SCOPE s BUCKET b ENDPOINT /c CLIENT acme LIMIT 5"+daily)
	expectAll(t, c, "acme", "own 0/3", "deal 0/5", "files 0/1")
	expectAll(t, c, "globex", "files 0/1", "plan 0/4")
}

func TestAllWithFurtherValues(t *testing.T) {
	c := usageCluster(t,
		"RL.POLICY.SET models SCOPE m PER client,model ATTR model a ATTR model b ATTR model c* LIMIT 5"+daily,
		"RL.POLICY.SET paths SCOPE p PER client,endpoint ENDPOINT /api/* LIMIT 7"+daily,
		"RL.CHECK acme ATTR model b ENDPOINT /api/x COST 2")
	expectAll(t, c, "acme", `models 0/5 "model=a"`, `models 2/5 "model=b"`)
	expectAll(t, c, "acme ATTR model c1 ENDPOINT /api/x", `models 0/5 "model=c1"`, `paths 2/7 "endpoint=/api/x"`)
}

func TestAllListsEachAPIKey(t *testing.T) {
	c := usageCluster(t,
		"RL.POLICY.SET key SCOPE key PER api_key LIMIT 5"+daily,
		"RL.POLICY.SET embed PRICE 3 ENDPOINT /embed",
		"RL.POLICY.SET quota COST price LIMIT 100"+daily,
		"RL.CLIENT.SET acme APIKEY one APIKEY two",
		"RL.CHECK visitor APIKEY two ENDPOINT /embed")
	row := func(key string, used int) string {
		return fmt.Sprintf(`key %d/5 "api_key=sha256:%x"`, used, sha256.Sum256([]byte(key)))
	}
	for _, request := range []string{"acme", "visitor APIKEY two ENDPOINT /embed"} {
		expectAll(t, c, request, "quota 3/100", row("two", 1), row("one", 0))
	}
	expectAll(t, c, "visitor APIKEY invented", "quota 0/100")
}

func TestAllIsBounded(t *testing.T) {
	c := usageCluster(t)
	add := func(policyName string, values int) {
		line := "RL.POLICY.SET " + policyName + " SCOPE " + policyName + " PER client,a,b LIMIT 5" + daily
		for i := range values {
			line += fmt.Sprintf(" ATTR a %d ATTR b %d", i, i)
		}
		c.Nodes[0].MustSend(line)
	}
	add("p", 70)
	about := &policy.Request{Client: []byte("acme")}
	if all, err := c.Nodes[2].Usage(t.Context(), about, decide.UsageOptions{All: true, Previous: true}); len(all) != 4900 {
		t.Errorf("got %d rows, %v", len(all), err)
	}
	add("q", 11)
	c.Expect(2, "RL.USAGE acme ALL", "(error) ERR ALL lists at most 5000 buckets")
}

func TestWindowsHaveDates(t *testing.T) {
	c := usageCluster(t,
		"RL.POLICY.SET pro LIMIT 10 PENALTY 100d"+monthly,
		"RL.CLIENT.SET acme ANCHOR 2024-01-20")
	expect := func(start, end string) {
		t.Helper()
		want := fmt.Sprintf(`"start_ms" %d "end_ms" %d`, dateMS(t, start), dateMS(t, end))
		for i, n := range c.Nodes {
			if got := n.Send("RL.USAGE acme"); !strings.Contains(got, want) {
				t.Errorf("node %d: got %s, want %s to %s", i, got, start, end)
			}
		}
	}
	expect("2024-09-20", "2024-10-20")
	c.Nodes[0].MustSend("RL.CHECK acme COST 10", "RL.CHECK acme")
	c.Advance(second/3 + 1)
	expect("2024-09-20", "2024-10-20")
	c.Nodes[0].MustSend("RL.CLIENT.SET acme ANCHOR 2024-01-25") // the used window keeps its earlier end
	expect("2024-09-25", "2024-10-20")
}

func dateMS(t *testing.T, date string) int64 {
	t.Helper()
	at, err := time.Parse(time.DateOnly, date)
	if err != nil {
		t.Fatal(err)
	}
	return at.UnixMilli()
}
