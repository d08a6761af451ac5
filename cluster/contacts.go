package cluster

import "github.com/rlserver/rlserver/cluster/discovery"

// unheardAfter is the silence after which Redis clients should leave a peer: that of four pings.
const unheardAfter = 4*pingEvery - pingEvery/2

// observeContacts passes the state of all members to Config.Observe, and returns what to tell them.
func (w *slowWatch) observeContacts() (own discovery.Contact) {
	n := w.n
	if n.cfg.Observe == nil {
		return own
	}
	var members []discovery.Member
	judgment := n.verdicts.load()
	for _, m := range n.Members() {
		seen := discovery.Member{ID: m.ID, Votes: m.Votes, Heard: m.ID == n.ID(), Gone: m.Epoch == 0 || m.Leaves}
		if p := n.knownPeer(m.ID); p != nil {
			seen.Heard = n.answersWithin(p, unheardAfter)
			seen.Gone = seen.Gone || p.presence.portClosed.Load()
			if c := p.condition.Load(); c != nil {
				seen.Contact = c.Contact
			}
			seen.Welcomes = seen.Welcomes && !seen.Gone // its last condition may be from before a stop or a crash
		}
		seen.Heard = seen.Heard && !judgment.Uncalled(m.Name) // so that such a node names the same master as the others
		members = append(members, seen)
	}
	return n.cfg.Observe(members)
}
