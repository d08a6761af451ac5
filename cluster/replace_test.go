package cluster

import (
	"context"
	"errors"
	"net"
	"strings"
	"sync"
	"testing"

	"github.com/rlserver/rlserver/internal/testing/servertest"
)

// TestPeersByName starts nodes as a StatefulSet does: all have the same --peers. A name resolves
// only once its node runs, and each start has a new address. The fourth node is not in the list.
func TestPeersByName(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T) {
		var addrs sync.Map
		start := func(m *member) *member {
			m.auto, m.shared = true, true
			m.start(func(b *BusConfig) {
				dial := b.Dial
				b.Peers = []string{"n1.test:1", "n2.test:1", "n3.test:1"}
				b.Dial = func(ctx context.Context, addr string) (net.Conn, error) {
					if resolved, ok := addrs.Load(addr); ok {
						addr = resolved.(string)
					} else if strings.HasSuffix(addr, ".test:1") {
						return nil, errors.New("no such host")
					}
					return dial(ctx, addr)
				}
			})
			addrs.Store(m.name+".test:1", m.addr)
			return m
		}
		var all []*member
		for _, name := range []string{"n4", "n1", "n2", "n3"} {
			all = append(all, start(newMember(t, name)))
		}
		for _, m := range all {
			m.ready()
		}
		cluster := all[0].raft.Cluster()

		// n4 expires, and a new node takes its name. The old one must not take it back.
		old := all[0]
		old.close()
		eventually(t, "n4 expires", func() bool {
			leader, _ := waitLeader(t, all[1:])
			return leader.raft.Expire(t.Context(), old.ID()) == nil
		})
		eventually(t, "three nodes share the fallback", func() bool { return all[1].subscribers.sharers.Load() == 3 })
		next := start(newMember(t, "n4")).ready()
		if err := start(old).waitFatal(); !strings.Contains(err.Error(), "the name n4 belongs to node "+next.ID()) {
			t.Error(err)
		}

		all[1].close()
		addrs.Delete("n1.test:1")
		if first := start(newMember(t, "n1")).ready(); first.raft.Cluster() != cluster || first.Size() != 4 {
			t.Errorf("n1 is one of %d members of cluster %s, want 4 of %s", first.Size(), first.raft.Cluster(), cluster)
		}
	})
}
