package cli_test

import (
	"net/http"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/rlserver/rlserver/internal/testing/servertest"
	"github.com/rlserver/rlserver/tests/harness"
)

// All windows end at second 100. Only the plan free has no overage.
const overagePolicies = `policies:
  - {name: free, tier: free, limit: 100, PLAN}
  - {name: pro, tier: pro, limit: 1000, overage: 500, PLAN}
  - {name: scale, tier: scale, limit: 5000, overage: unlimited, PLAN}
`

const overagePlan = `window: 1mo, algo: fixed-window, anchor: "1999-12-01T00:01:40", bucket: monthly, endpoint: /chat`

// bill checks the client, limit, used, over and overage of each row of a list.
func (s *shop) bill(when string, want []string, options ...string) {
	s.t.Helper()
	var got []string
	for _, row := range strings.Fields(s.run(append([]string{"usage", "monthly", "--format", "csv"}, options...)...))[1:] {
		cells := strings.Split(row, ",")
		got = append(got, strings.Join(slices.Concat(cells[:1], cells[2:4], cells[len(cells)-2:]), " "))
	}
	if slices.Sort(got); !slices.Equal(got, want) {
		s.t.Errorf("%s:\n got %q\nwant %q", when, got, want)
	}
}

func TestOverageIsBilled(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T) {
		all := clusterWithGateway(t)
		s := &shop{t, all[:3]}
		file := strings.ReplaceAll(overagePolicies, "PLAN", overagePlan)
		s.run("policies", "apply", servertest.WriteFile(t, "policies.yaml", file))
		s.run("clients", "import", servertest.WriteFile(t, "clients.csv",
			"client,tier\ndown,pro\ngranted,pro\nlate,pro\npro,pro\nrevoked,scale\nscale,scale\nsettled,pro\nup,free\nupper,pro\n"))
		s.at(40)
		for i, step := range [][2]string{
			{"RL.CHECK pro ENDPOINT /chat COST 1200", "[:1 :1500 :300 "},
			{"RL.CHECK pro ENDPOINT /chat COST 301", "[:0 :1500 :300 "},
			{"RL.CHECK scale ENDPOINT /chat COST 7000000", "[:1 :1000000000000 "},
			{"RL.CHECK settled ENDPOINT /chat COST 1400 ID a", "[:1 "},
			{"RL.CHECK settled ENDPOINT /chat COST 1600 ID a END", "[:1 :1500 :0 "},
			{"RL.CHECK late ENDPOINT /chat COST 1300", "[:1 "},
			{"RL.CHECK down ENDPOINT /chat COST 1100", "[:1 "},
			{"RL.CHECK up ENDPOINT /chat COST 100", "[:1 :100 :0 "},
			{"RL.CHECK upper ENDPOINT /chat COST 1400", "[:1 "},
			{"RL.GRANT granted 200 POLICY monthly", "["},
			{"RL.GRANT revoked 1000 POLICY monthly", "["},
			{"RL.CLIENT.SET down TIER free", ":"},
			{"RL.CLIENT.SET up TIER pro", ":"},
			{"RL.CLIENT.SET upper TIER scale", ":"},
			{"RL.CHECK granted ENDPOINT /chat COST 1700", "[:1 :1700 :0 "},
			{"RL.CHECK revoked ENDPOINT /chat COST 5500", "[:1 :1000000000000 "},
			{"RL.CHECK down ENDPOINT /chat", "[:0 :100 :0 "},
			{"RL.CHECK up ENDPOINT /chat COST 950", "[:1 :1500 :450 "},
			{"RL.CHECK upper ENDPOINT /chat", "[:1 "},
			// No charge follows these.
			{"RL.GRANT late 250 POLICY monthly", "["},
			{"RL.GRANT revoked 0 POLICY monthly", "["},
		} {
			s.at(41 + i) // every node knows the earlier changes
			expectReply(t, s.nodes[i%3], step[0], step[1])
		}
		s.at(70)
		want := []string{
			"down 100 1100 100 500", "granted 1200 1700 500 500", "late 1250 1300 50 500", "pro 1000 1200 200 500",
			"revoked 5000 5500 500 unlimited", "scale 5000 7000000 6995000 unlimited", "settled 1000 1600 600 500",
			"up 1000 1050 50 500", "upper 5000 1401 0 unlimited",
		}
		s.bill("during the window", want)
		s.bill("above the included limit", want[:8], "--above", "100%")
		for _, n := range all {
			expectOverageEverywhere(t, n)
		}

		s.at(101)
		s.run("policies", "apply", servertest.WriteFile(t, "policies.yaml", strings.NewReplacer(
			"limit: 1000, overage: 500", "limit: 7", "overage: unlimited", "overage: 1").Replace(file)))
		s.at(102)
		for _, client := range []string{"granted", "late", "scale"} {
			expectReply(t, all[3], "RL.CHECK "+client+" ENDPOINT /chat", "[:1 ")
		}
		s.bill("after a change of the plans", want, "--previous")
		s.bill("above the limit of that window", want[:8], "--previous", "--above", "100%")
		expectRun(t, all[3], "explain scale", 0, `previous window: 7,000,000 of 5,000 used, 6,995,000 over,`)
		all[3].Stop(t)

		harness.WaitReplicated(t, servertest.Timeout, s.nodes...)
		s.nodes[2].Kill(t)
		s.at(180)
		s.bill("after a takeover", want, "--previous")
		s.nodes[0].Kill(t)
		s.nodes[1].Kill(t)
		s.startAll()
		s.at(260)
		s.bill("after a restart", want, "--previous")
		backup := filepath.Join(t.TempDir(), "backup")
		s.run("backup", backup)
		s = &shop{t, harness.BalancedNodes(t)}
		s.run("restore", backup)
		s.bill("after a restore into another cluster", want, "--previous")
	})
}

func expectOverageEverywhere(t *testing.T, n *harness.Node) {
	t.Helper()
	if got := n.Do(t, "RL.USAGE scale ALL"); !strings.HasSuffix(got, "over :6995000 overage :-1]]") {
		t.Errorf("RL.USAGE on %s: %s", n.Name, got)
	}
	expectRun(t, n, "usage pro --above 150%", 0, `GRANTED OVER OVERAGE\n(?s:.*)settled pro 1000 1600 160% 0 \w+ 0 600 500\n`)
	expectRun(t, n, "explain settled", 0, `pro denies 0 of 1,000 (?s:.*)overage 500(?s:.*)1,600 of 1,000 used, 600 over`)
	for _, page := range []string{"/?client=scale", "/clients?from=scale", "/clients?usage=monthly"} {
		status, body := servertest.HTTPGet(t, "http://"+n.AdminAddr+page, "", "")
		if status != http.StatusOK || !strings.Contains(body, "7,000,000 of 5,000 used, 6,995,000 over") ||
			!strings.Contains(body, "overage unlimited") {
			t.Errorf("%s on %s shows no overage", page, n.Name)
		}
	}
}
