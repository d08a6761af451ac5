package raftfsm

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"github.com/rlserver/rlserver/internal/base/rangeset"
	"github.com/rlserver/rlserver/internal/base/wire"
	"github.com/rlserver/rlserver/policy"
	"github.com/rlserver/rlserver/policy/history"
)

// listChange is the command that stores or deletes all policies of a list, or all that a file changes, or none.
type listChange struct {
	policies []listPolicy   // sorted by name
	delta    rangeset.Delta // from the packed ranges of the first policy, if it has any
}

type listPolicy struct {
	name    string
	version uint64       // that it must have; 0 if it must not exist
	rule    *policy.Rule // nil deletes it
	packed  bool         // the changed ranges replace the value of rule
}

// ChangeList returns the command that makes all changes, unless the version of an old policy is not current.
// Only the policies that share the first packed ranges are sent as a difference.
func ChangeList(changes []policy.Change) Command {
	byName := func(a, b policy.Change) int { return strings.Compare(a.Name, b.Name) }
	var c listChange
	var before, after *rangeset.Set
	for i, change := range slices.SortedFunc(slices.Values(changes), byName) {
		p := listPolicy{name: change.Name, rule: change.New}
		if change.Old != nil {
			p.version = change.Old.Version
		}
		if change.Old != nil && i == 0 {
			before = change.Old.Ranges()
		}
		if p.rule != nil {
			after = cmp.Or(after, p.rule.Ranges())
			p.packed = after != nil && p.rule.Ranges() == after
		}
		if p.packed {
			p.rule = &policy.Rule{Policy: *p.rule.WithValues("-")}
		}
		c.policies = append(c.policies, p)
	}
	if after != nil {
		c.delta = before.Diff(after)
	}
	return c
}

// rules yields the policies that c stores.
func (c listChange) rules(yield func(*policy.Rule) bool) {
	for _, p := range c.policies {
		if p.rule != nil && !yield(p.rule) {
			return
		}
	}
}

func (listChange) kind() Type { return typeListChange }
func (c listChange) append(b []byte) []byte {
	return c.delta.Append(wire.AppendList(b, c.policies, func(b []byte, p listPolicy) []byte {
		b = wire.AppendBool(appendNumber(b, p.version), p.rule != nil)
		if p.rule == nil {
			return appendText(b, p.name)
		}
		return newPolicyCodec().append(wire.AppendBool(b, p.packed), p.rule)
	}))
}

func readListChange(d *decoder) listChange {
	policies := readSorted(d, "policy", readListPolicy, func(p listPolicy) string { return p.name })
	d.Require(len(policies) > 0)
	return listChange{policies, rangeset.ReadDelta(&d.Reader)}
}

func readListPolicy(d *decoder) listPolicy {
	p := listPolicy{version: d.Uvarint()}
	if !d.bool() {
		p.name = d.text()
		return p
	}
	p.packed = d.bool()
	if p.rule = newPolicyCodec().read(d); p.rule != nil {
		p.name = p.rule.Name
	}
	return p
}

func (c listChange) touches(*state) (keys []history.Key) {
	for _, p := range c.policies {
		keys = append(keys, history.Key{Kind: history.Policy, Name: p.name})
	}
	return keys
}

func (c listChange) apply(s *state, index uint64) Result {
	for _, p := range c.policies {
		if have, ok := s.checkVersion(p.name, &p.version); !ok {
			return Result{Refusal: refusedVersion, Want: p.version, Have: have}
		}
	}
	next, err := c.appliedTo(s.Policies, index)
	if err != nil {
		return refuse("%v", err)
	}
	return s.setPolicies(next, index)
}

func (c listChange) appliedTo(view *policy.View, index uint64) (_ *policy.View, err error) {
	var ranges *rangeset.Set
	if first := view.Get(c.policies[0].name); first != nil {
		ranges = first.Ranges()
	}
	ranges = ranges.Apply(c.delta)
	var changes []policy.Change
	for _, p := range c.policies {
		change := policy.Change{Name: p.name, Old: view.Get(p.name), New: p.rule}
		if p.packed {
			if change.New, err = history.CompileStored(*p.rule.WithRanges(ranges)); err != nil {
				return nil, err
			}
		}
		if change.Old != nil || change.New != nil {
			changes = append(changes, change)
		}
	}
	return view.Apply(changes, index)
}

// timeForLists returns what c gets beyond the usual timeout. Even a small entry can change most pages of a
// packed list, or move all of it into the history.
func (v *View) timeForLists(c Command) time.Duration {
	const perRange = 20 * time.Microsecond
	user, _ := c.(signed)
	var keys []history.Key
	switch change := user.change.(type) {
	case listChange, PolicyDelete:
		keys = change.touches(v.state())
	case undo:
		for _, e := range change.edits {
			keys = append(keys, e.Key)
		}
	}
	longest := 0
	for _, key := range keys {
		if key.Kind != history.Policy {
			continue
		}
		if rule := v.Policies.Get(key.Name); rule != nil {
			longest = max(longest, rule.Ranges().Len())
		}
	}
	return time.Duration(longest) * perRange
}
