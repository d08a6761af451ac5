package activity

import (
	"cmp"
	"slices"
)

// PolicyUse counts the requests to which a policy has applied since the start of one or more nodes.
type PolicyUse struct {
	Name            string
	Decided, Denied uint64 // in shadow mode, Denied counts what the policy would have denied
	LastAt          int64  // Unix nanoseconds; up to a second late
}

// datePolicies sets LastAt from the counts of the previous call, so that no decision has to store a time.
// It sorts uses, and returns them by name for the next call.
func datePolicies(uses []PolicyUse, previous map[string]PolicyUse, now int64) map[string]PolicyUse {
	byName := make(map[string]PolicyUse, len(uses))
	for i := range uses {
		use, before := &uses[i], previous[uses[i].Name]
		use.LastAt = before.LastAt
		if use.Decided != before.Decided {
			use.LastAt = now
		}
		byName[use.Name] = *use
	}
	slices.SortStableFunc(uses, func(a, b PolicyUse) int { return cmp.Compare(b.Decided, a.Decided) })
	return byName
}

// PolicyUses adds up the uses of all nodes, with times by the clock of now. incomplete names the nodes on which a
// policy may have applied more often.
func (r Report) PolicyUses(now int64) (byName map[string]PolicyUse, incomplete []string) {
	byName = map[string]PolicyUse{}
	complete := map[string]bool{}
	for i := range r.Health {
		h := &r.Health[i]
		complete[h.Node] = h.AllPolicies
		for _, use := range h.Policies {
			sum := byName[use.Name]
			sum.Decided += use.Decided
			sum.Denied += use.Denied
			sum.LastAt = max(sum.LastAt, now-(h.Now-use.LastAt))
			byName[use.Name] = sum
		}
	}
	return byName, slices.DeleteFunc(slices.Concat(r.Nodes, r.Missing), func(node string) bool { return complete[node] })
}

// cutPolicies shortens the nodes' lists of policies to half of the longest. It reports false if all are empty.
func cutPolicies(all []Health) bool {
	longest := 0
	for i := range all {
		longest = max(longest, len(all[i].Policies))
	}
	for i := range all {
		if h := &all[i]; len(h.Policies) > longest/2 {
			h.Policies, h.AllPolicies = h.Policies[:longest/2], false
		}
	}
	return longest > 0
}
