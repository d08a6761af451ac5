// Package discovery chooses the node to which a Redis client should connect, and notices when that choice
// changes. Clients ask for it as they would ask a Redis Sentinel for its master.
// This package is not part of the API, and may change in any release.
package discovery

import (
	"cmp"
	"math"
	"slices"
)

// Name is the name of the master for which clients ask.
const Name = "rlserver"

// Contact is what a member tells the others about its service for Redis clients.
type Contact struct {
	Addrs

	Welcomes bool `json:"welcomes,omitempty"` // the member is ready, and hears a majority
	InUse    bool `json:"in_use,omitempty"`   // a client has asked this member or another one
}

// Member is a node as the judging node sees it. Its Contact is the last one that it has sent.
type Member struct {
	Contact

	ID    string
	Rank  int // 1 for the home, 2 for its heir, and otherwise 0
	Votes bool
	Heard bool // it answers pings; for the judging node, those of the others
	Gone  bool // it is known not to run: its port is closed, it has announced its stop, or it was declared down
}

// view is one node's knowledge at one time.
type view struct {
	self    string
	members []Member // in the same order on all nodes, so that they make the same choice
	decides bool     // this node has started
}

// majority reports whether most voters fulfill is. A node without voters runs alone, and is its own majority.
func majority(members []Member, is func(Member) bool) bool {
	voters, count := 0, 0
	for _, m := range members {
		if !m.Votes {
			continue
		}
		voters++
		if is(m) {
			count++
		}
	}
	return voters == 0 || 2*count > voters
}

func (m Member) heard() bool { return m.Heard }

// mayRunUnheard reports whether the member could be running beyond a broken network.
func (m Member) mayRunUnheard() bool { return !m.Heard && !m.Gone }

// choices returns the members to which clients may go. It is empty only while this node starts and knows no other.
func (v view) choices() []Member {
	if good := v.welcoming(Member.heard); len(good) > 0 {
		return good
	}
	// This node is cut off, and clients can probably reach the others.
	if guesses := v.welcoming(Member.mayRunUnheard); len(guesses) > 0 && majority(v.members, Member.mayRunUnheard) {
		return guesses
	}
	// No other node can do better. This node's fallback is more useful than an error.
	if i := index(v.members, v.self); i >= 0 && v.decides {
		return v.members[i : i+1]
	}
	return nil
}

// welcoming returns the members that welcome clients and fulfill is. The home and its heir come first.
func (v view) welcoming(is func(Member) bool) (found []Member) {
	for _, m := range v.members {
		if m.Welcomes && is(m) {
			found = append(found, m)
		}
	}
	slices.SortStableFunc(found, func(a, b Member) int { return cmp.Or(a.Rank, math.MaxInt) - cmp.Or(b.Rank, math.MaxInt) })
	return found
}

func index(members []Member, id string) int {
	return slices.IndexFunc(members, func(m Member) bool { return m.ID == id })
}
