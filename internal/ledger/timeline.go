package ledger

import (
	"cmp"
	"maps"

	"github.com/rlserver/rlserver/internal/base/calendar"
	"github.com/rlserver/rlserver/limit"
	"github.com/rlserver/rlserver/policy"
)

// Edit says which part of a quota a Change sets.
type Edit uint8

// The values of Edit.
const (
	SetPolicy Edit = iota // Policy is defined anew
	Select                // the client's record selects Policy.Name, or with "" leaves that to its requests
	SetAnchor             // the client gets the billing date Anchor, or loses it with ""
	SetGrant              // the client has Granted more units until its window ends
)

// Policy is what a ledger needs to know of a policy.
type Policy struct {
	Name, Bucket string
	Spec         limit.Spec
	TakesAnchors bool
}

// Change is one edit in the Raft log. It sets only its own part, so that an undo can strike out any change, and not
// only the last one.
type Change struct {
	Version uint64 // its index in the Raft log
	At      int64
	Undone  bool

	Edit    Edit
	Policy  Policy
	Anchor  string
	Granted int64
}

// Timeline has the changes that concern one client's quota, oldest first. It begins with changes at the time 0 that
// define its policies.
type Timeline []Change

// state is a quota from one change to the next.
type state struct {
	version uint64
	at      int64

	policies map[string]Policy
	first    string // the policy that was defined last; it has the windows while the record selects none
	selected string
	anchor   string

	granted, grantedAt int64
	grantedIn          string // the bucket
}

// states are those after each change that is not undone.
type states []state

func (t Timeline) states() (all states) {
	s := state{policies: map[string]Policy{}}
	for _, c := range t {
		if c.Undone {
			continue
		}
		s.version, s.at = c.Version, c.At
		switch c.Edit {
		case SetPolicy:
			s.policies = maps.Clone(s.policies)
			s.policies[c.Policy.Name], s.first = c.Policy, c.Policy.Name
		case Select:
			s.selected = c.Policy.Name
		case SetAnchor:
			s.anchor = c.Anchor
		case SetGrant:
			s.granted, s.grantedAt, s.grantedIn = c.Granted, c.At, s.policy("").Bucket
		}
		if last := len(all) - 1; last >= 0 && all[last].at == s.at {
			all = all[:last] // no units lie between the two
		}
		all = append(all, s)
	}
	return all
}

// policy returns the policy that counts for a request which has named one, or none.
func (s *state) policy(named string) Policy {
	if p, ok := s.policies[cmp.Or(s.selected, named)]; ok {
		return p
	}
	return s.policies[s.first]
}

func (s *state) windows() limit.Spec { return s.policy("").anchored(s.anchor) }

func (p Policy) anchored(anchor string) limit.Spec {
	if p.TakesAnchors && anchor != "" {
		p.Spec.Calendar = calendar.WithAnchor(p.Spec.Calendar, []byte(anchor))
	}
	return p.Spec
}

// known returns the state by which a sender should have chosen, if it knew the changes up to a version.
func (all states) known(version uint64) *state {
	i := 0
	for i+1 < len(all) && all[i+1].version <= version {
		i++
	}
	return &all[i]
}

// Window is the time from Start to just before End.
type Window struct{ Start, End int64 }

// windowAt returns the window that contains a time. A new schedule can shorten a window, but never lengthens it.
func (all states) windowAt(at int64) Window {
	var running Window // at the last change
	spec := all[0].windows()
	containing := func(at int64) Window {
		if at < running.End {
			return running
		}
		start, end := spec.WindowAt(at)
		return Window{max(start, running.End), end}
	}
	for _, s := range all[1:] {
		if w := containing(at); w.End <= s.at {
			return w
		}
		running, spec = containing(s.at), s.windows()
		_, next := spec.WindowAt(s.at)
		running.End = min(running.End, next)
	}
	return containing(at)
}

// lastCut returns the last change before a time, or the last boundary of any quota's schedule that an undo could make
// valid. No line crosses a cut, so each belongs to one window and one plan, whatever is undone.
func (t Timeline) lastCut(at int64) (cut int64) {
	anchors := []string{""}
	for _, c := range t {
		if c.Edit == SetAnchor {
			anchors = append(anchors, c.Anchor)
		}
	}
	for _, c := range t {
		if c.At > at {
			break
		}
		cut = max(cut, c.At)
		if c.Edit != SetPolicy || !policy.KeepsPrevious(c.Policy.Spec) {
			continue
		}
		for _, anchor := range anchors {
			start, _ := c.Policy.anchored(anchor).WindowAt(at)
			cut = max(cut, start)
		}
	}
	return cut
}
