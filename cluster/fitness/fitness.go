// Package fitness judges what ails the nodes of a cluster, and what to do about it. Every member calls Judge about
// once a second, and a gateway for each report. Package cluster measures and acts, and package admin shows the verdicts.
//
// Judge reads no clock and changes nothing. Each kind of ailment is a row in it.
// This package is not part of the API, and may change in any release.
package fitness

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"github.com/rlserver/rlserver/report/activity"
)

// Report is what a member tells the others in each round, as JSON. The lists have IDs.
type Report struct {
	Slow     []string `json:"slow,omitempty"`     // the members that run, but keep answering pings late or not at all
	Silent   []string `json:"silent,omitempty"`   // those from which it hears nothing
	Uncalled []string `json:"uncalled,omitempty"` // those that call it, but are not alive to it

	AutoDrain bool   `json:"auto_drain"`
	CPU       CPUUse `json:"cpu"` // zero if the member does not report its load
	Memory    int64  `json:"memory"`
	MaxMemory int64  `json:"max_memory"`

	Traffic Traffic `json:"traffic,omitzero"`

	// A member that nobody can call gets no Raft log, and learns of its drain from these fields.
	Applied uint64 `json:"applied"`
	Drained string `json:"drained,omitempty"` // an ID

	Late      []string       `json:"late,omitempty"` // those that keep answering its requests late or not at all
	HasLeader bool           `json:"has_leader,omitempty"`
	Policies  uint64         `json:"policies,omitempty"` // the Raft log index of the last change of policies, records or domains, or 0
	Owners    uint64         `json:"owners,omitempty"`   // that of the last change of a slot's owner
	Syncs     activity.Syncs `json:"syncs,omitzero"`
}

// Member is a member as the judging node sees it.
type Member struct {
	ID, Name string
	Run      uint64 // changes at each start
	Slots    int

	Up    bool // it has not been declared down
	Alive bool // it answers the judging node's calls
	Votes bool
	Takes bool // it accepts slots

	Drains    bool   // an operator has drained it
	Slow      bool   // the leader has drained it
	TimesSlow uint64 // how often that has begun in this run
}

// Cluster is what one member or gateway knows.
type Cluster struct {
	ID, Name   string // of the judging node, which need not be among Members
	Multiplier int    // --raft-multiplier

	Members []Member
	Reports map[string]*Report // the recent ones by ID, always with that of the judging node

	// A node judges only its own date and state, because the rest of its knowledge may rest on them.
	Date         activity.WrongDate
	DateOutvoted bool                 // a majority agrees on a date that is far from its own
	WaitForDate  []activity.WrongDate // other nodes, which nobody asks for their verdicts if they have never registered
	Difference   activity.Difference

	Home, Heir string        // IDs, or ""
	NoHome     string        // what rules a home out, or ""
	HomeAfter  time.Duration // how long the callers must gather at one member, times the multiplier; 0 on a gateway

	SoughtBy string // the name of a member of the cluster that had this node's address before it created its own, or ""
}

func (c *Cluster) own() *Report { return c.Reports[c.ID] }

func (c *Cluster) scaled(d time.Duration) time.Duration { return d * time.Duration(c.Multiplier) }

// member returns the member with this ID, or the zero value.
func (c *Cluster) member(id string) Member {
	if i := slices.IndexFunc(c.Members, func(m Member) bool { return m.ID == id }); i >= 0 {
		return c.Members[i]
	}
	return Member{}
}

// Judgment is the result of Judge. The zero value says that all nodes are fit.
type Judgment struct {
	Verdicts []activity.Verdict

	// NoSuccessors has the IDs of the members to which no leader should hand over.
	NoSuccessors []string
	// LeftWith is the date for which the judging node has given its slots away, if its field Left is true.
	LeftWith activity.WrongDate
	Home     Homing

	// Every member keeps these times, so that a new leader goes on where the old one has left off.
	slow, well, outvoted, unreached streak
	// policies is the highest Report.Policies so far, because a member that restarts may forget its own.
	policies uint64
}

// Judge returns the verdicts. before is its last result, from which it knows how long each ailment has lasted.
// now must be monotonic.
func Judge(c *Cluster, before *Judgment, now time.Time) *Judgment {
	j := &Judgment{
		slow: before.slow, well: before.well, outvoted: before.outvoted, unreached: before.unreached, LeftWith: before.LeftWith,
	}
	j.judgeCluster(c)
	j.judgeState(c)
	j.judgeDates(c, now)
	j.judgePolicies(c, before, now)
	j.judgeDisks(c)
	j.judgeSpeed(c, now)
	if c.HomeAfter > 0 {
		j.judgeHome(c, &before.Home, now)
	}
	return j
}

func (j *Judgment) add(v activity.Verdict) { j.Verdicts = append(j.Verdicts, v) }

// Demands returns the first verdict that demands an action about the node with this name, or nil.
func (j *Judgment) Demands(name string, action activity.Actions) *activity.Verdict {
	for i := range j.Verdicts {
		if v := &j.Verdicts[i]; v.Node == name && v.Do.Has(action) {
			return v
		}
	}
	return nil
}

// Uncalled reports whether most members cannot call the one with this name.
func (j *Judgment) Uncalled(name string) bool {
	return slices.ContainsFunc(j.Verdicts, func(v activity.Verdict) bool { return v.Node == name && v.Cause == activity.ClosedPort })
}

// streak measures for how long something has been true of the same member. It begins again with the member's
// restart, drain or undrain.
type streak struct {
	holds bool
	of    Member
	since time.Time
}

// observe returns the length of the streak, which is 0 if holds is false.
func (s *streak) observe(m Member, holds bool, now time.Time) time.Duration {
	goesOn := holds && s.holds && m.Run == s.of.Run && m.Slow == s.of.Slow
	if !goesOn {
		*s = streak{holds, m, now}
	}
	return now.Sub(s.since)
}

// Collect returns the verdicts of all nodes, with each ailment once. Where nodes see a late member differently, the
// verdict that explains most wins, and names all that wait for the member.
func Collect(all []activity.Health) (verdicts []activity.Verdict) {
	for i := range all {
		for _, v := range all[i].Verdicts {
			at := slices.IndexFunc(verdicts, func(known activity.Verdict) bool { return sameAilment(&known, &v) })
			if at < 0 {
				verdicts = append(verdicts, v)
				continue
			}
			known := &verdicts[at]
			waiting := slices.Concat(known.Waiting, v.Waiting)
			if lateRank(v.Cause) > lateRank(known.Cause) {
				*known = v
			}
			if len(known.Waiting) > 0 {
				slices.Sort(waiting)
				known.Waiting = slices.Compact(waiting)
			}
		}
	}
	slices.SortStableFunc(verdicts, func(a, b activity.Verdict) int {
		return cmp.Compare(min(lateRank(a.Cause), 1), min(lateRank(b.Cause), 1)) // lateness may follow from the rest
	})
	return verdicts
}

// WhyUnfit returns why the members cannot count on the one with this name while another one restarts, or "". The text
// continues a sentence that begins with the name. A member with a slow disk or a slightly wrong clock still does its part.
func WhyUnfit(all []activity.Health, name string) (why string) {
	for i := range all {
		h := &all[i]
		for _, v := range h.Verdicts {
			onlyClock := v.Cause == activity.DateDiffers && v.Do == 0
			harmless := onlyClock || v.Cause == activity.SlowDisk || v.Cause == activity.LateRequests
			if v.Node == name && !harmless && !h.Gateway {
				return v.Describe() + ". " + strings.TrimSuffix(v.Advice, ".")
			}
		}
		if h.Node == name && h.NotReady != "" && !h.Gateway {
			why = "is not ready: " + h.NotReady
		}
	}
	return why
}

// lateRank orders the causes for which a member answers late by how much they explain. It is 0 for other causes.
func lateRank(cause activity.Cause) int {
	order := []activity.Cause{activity.LateRequests, activity.BadLink, activity.SlowNode, activity.Drained, activity.ClosedPort}
	return slices.Index(order, cause) + 1
}

func sameAilment(a, b *activity.Verdict) bool {
	if a.Cause == activity.DisputedState { // all members report the same dispute
		return b.Cause == a.Cause
	}
	bothLate := lateRank(a.Cause) > 0 && lateRank(b.Cause) > 0
	sameKind := a.Cause == b.Cause || bothLate
	return a.Node == b.Node && sameKind
}
