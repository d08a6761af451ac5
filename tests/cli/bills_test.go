package cli_test

import (
	"slices"
	"strings"
	"testing"

	"github.com/rlserver/rlserver/internal/testing/servertest"
	"github.com/rlserver/rlserver/tests/harness"
)

// Nobody reads the usage before the billing date, so only the owners can have followed the changes.
func TestBillsFollowChangesWithoutARequest(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T) {
		s := &shop{t, harness.BalancedNodes(t)}
		file := overagePolicies + `  - {name: twin, tier: twin, limit: 1000, overage: 500, PLAN}
  - {name: team, tier: team, limit: 900, overage: 500, PLAN}
  - {name: key-pro, tier: pro, limit: 10, overage: 50, KEYS}
  - {name: key-scale, tier: scale, limit: 20, overage: 50, KEYS}
`
		keys := strings.NewReplacer("monthly", "keys", "/chat", "/keyed").Replace(overagePlan) + ", per: [api_key]"
		file = strings.NewReplacer("PLAN", overagePlan, "KEYS", keys).Replace(file)
		s.run("policies", "apply", servertest.WriteFile(t, "policies.yaml", file))
		s.run("clients", "import", servertest.WriteFile(t, "clients.csv",
			"client,tier\ndown,scale\nfree,pro\nup,pro\nlate,pro\ntwin,pro\nstream,scale\nshort,pro\ngranted,pro\nundone,pro\n"))
		send := func(start int, commands ...string) {
			for i, command := range commands {
				s.at(start + i)
				if reply := s.nodes[i%3].Do(t, strings.ReplaceAll(command, "USE", "ENDPOINT /chat COST")); reply[0] == '-' {
					t.Fatalf("%s: %s", command, reply)
				}
			}
		}
		send(30, "RL.CLIENT.SET short ANCHOR 1999-12-01T00:02:00") // before the window's last minute
		send(40,
			"RL.CHECK down USE 3000", "RL.CLIENT.SET down TIER pro", "RL.CHECK down USE 0 ID a",
			"RL.CHECK free USE 1200 ID a", "RL.CLIENT.SET free TIER free", "RL.CHECK free USE 1200 ID a END",
			"RL.CLIENT.SET up APIKEY the-key-of-the-client-up", "RL.CHECK up APIKEY the-key-of-the-client-up ENDPOINT /keyed COST 25",
			"RL.CHECK up USE 1200", "RL.CLIENT.SET up TIER scale",
			"RL.CHECK stranger TIER team USE 1200", "RL.CHECK late USE 1200", "RL.CHECK twin USE 1200",
			"RL.CHECK stream USE 900", "RL.CHECK stream USE 4000 ID a",
			"RL.CHECK short USE 1200",
			"RL.GRANT granted 150 POLICY monthly", "RL.CHECK granted USE 1200",
			"RL.CHECK undone USE 1200", "RL.CLIENT.SET undone TIER scale")
		s.at(70)
		s.run("undo", "9")
		s.run("policies", "apply", servertest.WriteFile(t, "policies.yaml", strings.Replace(file, "900", "1100", 1)))
		send(101, "RL.CHECK stream USE 50 ID a END", "RL.CLIENT.SET late TIER free", "RL.CLIENT.SET twin TIER twin", "RL.CHECK short USE 7")
		send(125, "RL.CHECK short USE 1", "RL.CHECK down USE 1")
		want := []string{
			"down pro 1000 3000 0 500", "free free 100 1200 200 500", "granted pro 1150 1200 50 500", "late pro 1000 1200 200 500",
			"short pro 1000 1200 200 500", "short pro 1000 7 0 500", "stranger team 1100 1200 100 500",
			"stream scale 5000 950 0 unlimited", "twin pro 1000 1200 200 500", "undone pro 1000 1200 200 500",
			"up scale 5000 1200 0 unlimited",
		}
		check := func(when string) {
			var got []string
			for _, row := range strings.Fields(s.run("usage", "monthly", "--previous", "--format", "csv"))[1:] {
				got = append(got, strings.Join(slices.Delete(strings.Split(row, ","), 4, 6), " "))
			}
			if slices.Sort(got); !slices.Equal(got, want) {
				t.Errorf("%s:\n got %q\nwant %q", when, got, want)
			}
			expectRun(t, s.nodes[0], "usage keys --previous", 0, `key-scale 20 25 125% \S+ \S+ 5 50\n`)
			expectRun(t, s.nodes[0], "explain down", 0, `previous window: 3,000 of 1,000 used, 19`)
		}
		check("after the billing date")
		s.at(130)
		for _, n := range s.nodes {
			n.Kill(t)
		}
		s.startAll()
		s.at(220)
		check("after a restart")
	})
}
