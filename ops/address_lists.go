package ops

import (
	"context"
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"github.com/rlserver/rlserver/internal/base/address"
	"github.com/rlserver/rlserver/internal/base/rangeset"
	"github.com/rlserver/rlserver/internal/base/yield"
	"github.com/rlserver/rlserver/ops/adminapi"
	"github.com/rlserver/rlserver/policy"
	"github.com/rlserver/rlserver/report/display"
)

// This file has the lists of addresses: the ranges of blocklists and allow lists, the write that stores them, the
// policy of an allow list, and the addresses that are on lists of both kinds.

func changeList(ctx context.Context, store Policies, changes []policy.Change) error {
	same := func(c policy.Change) bool { return c.Old != nil && c.New != nil && c.Old.Equal(&c.New.Policy) }
	if changes = slices.DeleteFunc(slices.Clone(changes), same); len(changes) == 0 {
		return nil
	}
	err := finish(ctx, func(done func(error)) { store.ChangeList(changes, done) })
	if KindOf(err) == WrongVersion {
		return errorf(WrongVersion, "another change of these policies came first, so nothing was changed; try again")
	}
	return err
}

// newRanges returns the ranges of a request for a list, and notes how they differ from those of the policy old,
// which may be nil. They share the memory of what stays.
func (q *inquiry) newRanges(a *attempt, request *adminapi.BlockRequest, old *policy.Rule) (*rangeset.Set, error) {
	list, err := readList(request, a.action)
	if err != nil {
		return nil, err
	}
	const wrongSize = "a list must have 1 to %d addresses and ranges, got %s"
	if list.Len() == 0 {
		return nil, errorf(Invalid, wrongSize, adminapi.MaxBlockList, "0")
	}
	if max(list.Len(), len(request.Addresses)) > adminapi.MaxBlockList { // the entrance may have stopped counting
		return nil, errorf(Invalid, wrongSize, adminapi.MaxBlockList, "more")
	}
	var earlier *rangeset.Set
	if old != nil && !old.Expired(q.now) {
		earlier = rangesOf(old)
	}
	delta := earlier.DiffList(list)
	q.blocked.List = &adminapi.ListChange{
		Replaced: earlier != nil, Entries: list.Len(), Added: delta.Added.Len(), Removed: delta.Removed.Len(),
	}
	return earlier.Apply(delta), nil
}

func readList(request *adminapi.BlockRequest, action Action) (none rangeset.List, _ error) {
	if len(request.Addresses) == 1 && strings.HasPrefix(request.Addresses[0], rangeset.TextPrefix) {
		return readPackedList(request, action)
	}
	ranges := make([]rangeset.Range, len(request.Addresses))
	var slice yield.Slice
	for i, text := range request.Addresses {
		slice.Check()
		text = address.Plain(text)
		network, ok := address.ParseListed(text, action == Block)
		if !ok {
			return none, errorf(Invalid,
				"item %d of the list must be an IP address or a CIDR range, got %.100q", i+1, text)
		}
		if address.IsWide(network) {
			if err := checkWide(request, action, i+1, text, network); err != nil {
				return none, err
			}
		}
		ranges[i] = rangeset.Of(network)
	}
	return rangeset.NewList(ranges), nil
}

func readPackedList(request *adminapi.BlockRequest, action Action) (rangeset.List, error) {
	list, err := rangeset.ParseText(request.Addresses[0])
	if err != nil {
		return list, &Error{Invalid, err}
	}
	if action == Block { // only a text can look cut off
		return list, nil
	}
	for network := range list.All() {
		if address.IsWide(network) && err == nil {
			err = checkWide(request, action, 1, network.String(), network)
		}
	}
	return list, err
}

// checkWide refuses a wide range in an allow list, and in a blocklist one that looks like the end of a download
// that was cut off, unless the request allows that. It always refuses /0.
func checkWide(request *adminapi.BlockRequest, action Action, item int, text string, network netip.Prefix) error {
	exemptsMany := action == Exempt && !request.AllowWide
	if exemptsMany || network.Bits() == 0 {
		return errorf(Invalid, "item %d of the list: %s is a large part of all addresses; "+
			"%s=true in the query accepts any range but /0", item, text, adminapi.AllowWideParameter)
	}
	if err := address.CheckCutOff(text); err != nil && !request.AllowWide {
		return errorf(Invalid, "item %d of the list: %w; if you mean that, add %s=true to the query",
			item, err, adminapi.AllowWideParameter)
	}
	return nil
}

// rangesOf returns the addresses and ranges in a policy's CLIENT and ATTR address.
func rangesOf(rule *policy.Rule) *rangeset.Set {
	if rule.Ranges() != nil {
		return rule.Ranges()
	}
	return rangeset.Parse(slices.Concat(rule.ClientValues(), conditionsOf(rule)[address.Attr]), address.ParseRange).Set()
}

// allowListPrefix begins the name of an allow list's exemption.
const allowListPrefix = "allowlist:"

// newAllowList returns the one policy of an allow list. Unlike a block, it has no half for CLIENT, because a
// visitor may name itself like an address, and an IPv6 address does not stand for its /64.
func (q *inquiry) newAllowList(
	a *attempt, view *policy.View, request *adminapi.BlockRequest, end int64,
) ([]*policy.Rule, error) {
	p := policy.Policy{Name: allowListPrefix + q.name, Exempt: true, Expires: end}
	p.Attrs = []policy.Attr{{Name: address.Attr}}
	old := view.Get(p.Name)
	ranges, err := q.newRanges(a, request, old)
	if err != nil {
		return nil, err
	}
	if old != nil && !old.Exempt {
		return nil, errorf(Conflict, "the policy %s is no exemption; choose another name for the list", p.Name)
	}
	rule, err := policy.Compile(*p.WithRanges(ranges), q.core.Policies.Bounds())
	if err != nil {
		return nil, &Error{Invalid, err}
	}
	return []*policy.Rule{rule}, nil
}

// IsIntervention reports whether rule, which may be nil, has the name and the form that the actions Block and Exempt
// give their policies in every release. No policy file owns it.
func IsIntervention(rule *policy.Rule) bool {
	switch {
	case rule == nil:
		return false
	case rule.Exempt:
		return strings.HasPrefix(rule.Name, allowListPrefix) && rule.Scope == "" && conditionsOf(rule)[address.Attr] != nil
	}
	return isFromRoute(rule) && rule.Blocks() && rule.Priority == policy.MaxPriority
}

// ownAllowList returns the policy of the allow list that the subject names, if there is one.
func (q *inquiry) ownAllowList(view *policy.View) []*policy.Rule {
	if rule := view.Active(allowListPrefix+q.name, q.now); q.kind == kindList && rule != nil && rule.Exempt {
		return []*policy.Rule{rule}
	}
	return nil
}

// exemptResult is like blockResult.
func (q *inquiry) exemptResult(n int64) []string {
	all := []string{"The allow list was stored. It lifts all limits, but no block, for requests with such an ADDRESS."}
	if n == 0 {
		all = []string{"The same list lasts longer, so nothing was changed."}
	}
	for _, rule := range q.ownAllowList(q.view) {
		if rule.Temporary() {
			all = append(all, "It ends at "+display.Time(rule.Expires)+".")
		} else {
			all = append(all, "It lasts until rlserver unexempt removes it.")
		}
	}
	return append(all, q.describeOutcome(n, "list", "To shorten it, add --shorten, or send shorten=true.")...)
}

// overlaps says which addresses are both blocked and exempt, and which policy wins. It names at most topShown pairs.
func overlaps(blocks, exemptions []*policy.Rule) (all []string) {
	const named = 4
	sets := map[*policy.Rule]*rangeset.Set{}
	setOf := func(rule *policy.Rule) *rangeset.Set {
		if _, ok := sets[rule]; !ok {
			sets[rule] = rangesOf(rule)
		}
		return sets[rule]
	}
	for _, exemption := range exemptions {
		for i := 0; i < len(blocks) && setOf(exemption) != nil; i++ {
			var both []string
			for _, network := range setOf(exemption).Intersect(setOf(blocks[i])) {
				both = append(both, address.FormatRange(network))
			}
			winner := "block"
			switch {
			case both == nil:
				continue
			case len(all) == topShown:
				return append(all, "More blocks cover exempt addresses.")
			case exemption.Lifts(blocks[i]):
				winner = "exemption"
			}
			all = append(all, fmt.Sprintf("The policy %s covers addresses that %s exempts: %s. The %s wins.",
				display.Readable(blocks[i].Name), display.Readable(exemption.Name), display.List(both, named), winner))
		}
	}
	return all
}

// listOverlaps compares the policy of a new blocklist or allow list with those of the other kind.
func (q *inquiry) listOverlaps(view *policy.View, list *policy.Rule) []string {
	if list.Exempt {
		return overlaps(visibleBlocks(view, q.now, q.caller), []*policy.Rule{list})
	}
	return overlaps([]*policy.Rule{list}, exemptionsAmong(slices.Collect(view.From("")), q.now))
}

// blocklistWarnings compares the exemptions among new policies with the blocklists that none of changes touches.
func (c *Core) blocklistWarnings(caller Caller, view *policy.View, changes ...policy.Change) []string {
	var added, lists []*policy.Rule
	touched := map[string]bool{}
	for _, change := range changes {
		added = append(added, change.New)
		touched[change.Name] = true
	}
	for rule := range view.From(clientListBlock) {
		if listOf(rule) == "" {
			break
		}
		if IsBlock(rule, c.Now()) && !touched[rule.Name] && caller.Sees("") {
			lists = append(lists, rule)
		}
	}
	return overlaps(lists, exemptionsAmong(added, c.Now()))
}

func exemptionsAmong(rules []*policy.Rule, now int64) []*policy.Rule {
	return slices.DeleteFunc(rules, func(r *policy.Rule) bool { return r == nil || !r.Exempt || !inForce(r, now) })
}
