package raftfsm

import (
	"fmt"
	"slices"
	"testing"

	"github.com/rlserver/rlserver/internal/testing/servertest"
)

// TestVoterThatNeverRegistered bootstraps four nodes, of which the first dies before it registers.
// Its vote must move to the fourth.
func TestVoterThatNeverRegistered(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T) {
		w := newNetwork(t)
		var all []*testNode
		var servers []Server
		for i := range 4 {
			tn := w.start(t.TempDir(), fmt.Sprintf("n%d", i+1))
			all, servers = append(all, tn), append(servers, Server{tn.ID(), tn.addr})
		}
		all[0].kill()
		var want []string
		for _, tn := range all[1:] {
			if err := tn.Found(servers); err != nil {
				t.Fatal(err)
			}
			want = append(want, tn.ID())
		}
		slices.Sort(want)
		w.register(all[1:]...)
		eventually(t, "three registered voters", func() bool { return slices.Equal(all[3].View().Voters, want) })
	})
}
