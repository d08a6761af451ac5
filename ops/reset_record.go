package ops

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/rlserver/rlserver/decide/owner"
	"github.com/rlserver/rlserver/internal/base/input"
	"github.com/rlserver/rlserver/internal/request/apikey"
	"github.com/rlserver/rlserver/ops/buckets"
	"github.com/rlserver/rlserver/policy"
	"github.com/rlserver/rlserver/policy/history"
	"github.com/rlserver/rlserver/report/bucketname"
	"github.com/rlserver/rlserver/report/display"
)

// This file has the steps before and after a reset through RESP, which refills its buckets in the session's
// pipeline, because a reset must keep its place among the decisions and in a transaction.

// ResetNeedsLatest reports whether a reset in the named policy must CatchUp first. One in a known policy with a
// short window need not, because an application may send that after each login.
func (c *Core) ResetNeedsLatest(name string) bool {
	view := c.View()
	if rule := view.Get(name); rule != nil {
		return policy.IsQuota(rule.Spec)
	}
	return c.domain(view, name) == nil
}

// CheckReset fails, and logs that, unless the caller sees all of the buckets.
func (c *Core) CheckReset(caller Caller, client string, all []owner.Bucket) error {
	for i := range all {
		if !caller.Sees(clientOf(c.View(), buckets.Listed(&all[i]))) {
			return c.Refuse(caller, Reset, client, errUnseenBucket)
		}
	}
	return nil
}

// RecordReset records a reset that a pipeline has made, unless it has neither failed nor changed anything. client
// is "" for keys. Unless it has erased a quota, the log may summarize its line.
func (c *Core) RecordReset(caller Caller, client string, refilled []bucketname.State, err error) {
	if len(refilled) == 0 && err == nil {
		return
	}
	a := c.begin(caller, Reset)
	a.routine = !slices.ContainsFunc(refilled, func(s bucketname.State) bool { return s.IsQuota() })
	switch view := c.View(); {
	case slices.ContainsFunc(refilled, func(s bucketname.State) bool { return clientOf(view, s.Name) == shownSecret(client) }):
		a.add("client", shownSecret(client))
	case client != "":
		a.add("client", display.Readable(withoutKeys(view, client)))
	case len(refilled) == 1 && refilled[0].Name.Policy == "":
		a.add(kindKey, display.Readable(withoutKeys(view, refilled[0].Name.Bucket)))
	}
	a.noteRefilled(refilled)
	_ = a.end(err)
}

// RecordFlush records that a node has reset all of its n keys.
func (c *Core) RecordFlush(caller Caller, n int64) {
	a := c.begin(caller, Reset)
	a.add("buckets", n)
	if c.NoteReset != nil && n > 0 {
		c.NoteReset(a.origin(), []history.Erased{{Bucket: fmt.Sprintf("(all keys of a node: %d)", n), Units: -1}})
	}
	_ = a.end(nil)
}

// noteRefilled records buckets as they were before a reset, and returns them in words.
func (a *attempt) noteRefilled(refilled []bucketname.State) (names []string) {
	var all []history.Erased
	view := a.core.View()
	for _, s := range refilled {
		e := history.Erased{
			Policy:   s.Name.Policy,
			Bucket:   withoutKeys(view, s.Name.Bucket),
			Client:   withoutKeys(view, clientOf(view, s.Name)),
			Units:    erasedUnits(&s),
			Partial:  s.Partial(),
			Detoured: s.Detoured,
		}
		all = append(all, e)
		used := fmt.Sprint(e.Units, " used")
		if e.Units < 0 {
			used = "units not known"
		} else if e.Partial {
			used = "at least " + used
		}
		names = append(names, fmt.Sprintf("%s %s (%s)", cmp.Or(e.Policy, keyPolicy), e.Bucket, used))
	}
	slices.Sort(names)
	a.add("buckets", len(all))
	a.addNames("named", names)
	if a.core.NoteReset != nil && len(all) > 0 {
		a.core.NoteReset(a.origin(), all)
	}
	return names
}

// erasedUnits returns the units that the reset of a bucket has erased at least, or -1 if nothing is known of them.
func erasedUnits(s *bucketname.State) int64 {
	if s.Unknown || s.Used == 0 && s.Partial() {
		return -1
	}
	return s.Used
}

// withoutKeys returns the name of a client or a bucket, with hashes in place of the API keys of records and the
// values of secret attributes.
func withoutKeys(view *policy.View, name string) string {
	return hideSecrets(name, func(p input.Pair) bool {
		return holderOf(view, p.Value) != "" || input.IsSecret(p.Key) && !strings.HasPrefix(p.Value, apikey.HashPrefix)
	})
}
