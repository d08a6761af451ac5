package decide_test

import (
	"encoding/hex"
	"regexp"
	"strings"
	"testing"

	"github.com/rlserver/rlserver/policy"
	"github.com/rlserver/rlserver/tests/memcluster"
)

// TestForwardedBytes checks that the encoding of four kinds of forwarded requests and of their
// replies does not change. Nodes of different versions exchange them during an upgrade.
func TestForwardedBytes(t *testing.T) {
	pair := memcluster.NewPair(t, policy.OnErrorError)
	var lines []string // the requests of node 0 and their replies, in hexadecimal
	pair.Link = func(m *memcluster.Message) {
		reply, err := m.Execute(pair.Now())
		if m.From == 0 {
			lines = append(lines, hex.EncodeToString(m.Request)+">"+hex.EncodeToString(reply))
		}
		m.Answer(reply, err)
	}
	// expect checks the requests and replies recorded since its last call. It takes regular
	// expressions, because some requests contain the random ID of a charge.
	expect := func(what string, want ...string) {
		t.Helper()
		got := strings.Join(lines, " ")
		if !regexp.MustCompile("^" + strings.Join(want, " ") + "$").MatchString(got) {
			t.Errorf("%s:\n got %s\nwant %s", what, got, strings.Join(want, " "))
		}
		lines = nil
	}

	key := memcluster.KeyOn(1, "k")
	allow := "RL.ALLOW " + key + " 5 1h 3 COST 2"
	pair.Expect(0, allow, "[1 3 1 ")
	expect("decide", "01000201f35a036b2d3000000580c0e285e36803>0206020080e4af01")

	pair.Expect(0, allow, "[0 3 1 ")
	lines = nil
	pair.Expect(0, allow, "[0 3 1 ")
	pair.Advance(second)
	expect("report denials", "04f35a036b2d3001>")

	pair.Expect(0, "RL.REFUND "+key+" 1", "[1 2]")
	expect("refund", "0cf35a036b2d30000001>010204")

	// Provoke a give-back, the request that undoes a charge. RL.CHECK first charges the client's
	// bucket on node 1. Another request then empties the tier's bucket on node 0, so the check is
	// denied and node 1 has to undo its charge.
	pair.Nodes[0].MustSend("RL.POLICY.SET a LIMIT 5 WINDOW 1h SCOPE a", "RL.POLICY.SET b LIMIT 1 WINDOW 1h SCOPE b PER tier")
	replies := 0
	pair.AfterExecute = func() {
		if replies++; replies == 2 {
			pair.Expect(1, "RL.CHECK other TIER paid", "[1 ")
		}
	}
	pair.Expect(0, "RL.CHECK "+key+" TIER paid", "[0 1 0 100 ")
	expect("give back",
		"0115010201f35a0e01610106636c69656e74036b2d3000000580c0e285e36805>020a080080f257",
		"011901.{16}010201f35a0e01610106636c69656e74036b2d3000000580c0e285e36805>020a080080f257",
		"021901.{16}010201f35a0e01610106636c69656e74036b2d3000000580c0e285e36805>00")
}
