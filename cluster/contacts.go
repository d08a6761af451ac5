package cluster

import (
	"errors"
	"sync/atomic"

	"github.com/rlserver/rlserver/internal/base/discovery"
	"github.com/rlserver/rlserver/internal/base/system"
)

// unheardAfter is the number of pings without a reply after which Redis clients should leave a peer. It counts
// pings and not time, so that a node that wakes from a pause does not take its peers for dead.
const unheardAfter = 4

// pulse records how a peer has answered the last pings.
type pulse struct {
	unanswered atomic.Int64
	portClosed atomic.Bool
}

// record takes the result of a ping. A peer whose port is closed is not running, while a silent one may be.
func (p *pulse) record(err error) {
	if err == nil {
		p.unanswered.Store(0)
	}
	p.portClosed.Store(errors.Is(err, system.ErrConnRefused))
}

// observeContacts passes the state of all members to Config.Observe, and returns what to tell them.
func (w *slowWatch) observeContacts() (own discovery.Contact) {
	n := w.n
	if n.cfg.Observe == nil {
		return own
	}
	var members []discovery.Member
	for _, m := range n.Members() {
		seen := discovery.Member{ID: m.ID, Votes: m.Votes, Heard: m.ID == n.ID(), Gone: m.Epoch == 0 || m.Leaves}
		if p := n.knownPeer(m.ID); p != nil {
			seen.Heard = p.pulse.unanswered.Load() < unheardAfter
			seen.Gone = seen.Gone || p.pulse.portClosed.Load()
			if c := p.condition.Load(); c != nil {
				seen.Contact = c.Contact
			}
			// The Raft log may have the stop a second before the peer's next condition does.
			seen.Welcomes = seen.Welcomes && !m.Leaves
		}
		members = append(members, seen)
	}
	return n.cfg.Observe(members)
}
