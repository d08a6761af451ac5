package ops

import (
	"context"
	"net/netip"
	"slices"
	"strings"

	"github.com/rlserver/rlserver/internal/base/address"
	"github.com/rlserver/rlserver/internal/base/rangeset"
	"github.com/rlserver/rlserver/internal/base/yield"
	"github.com/rlserver/rlserver/ops/adminapi"
	"github.com/rlserver/rlserver/policy"
)

// This file has what blocklists and allow lists share: their ranges, and the write that stores them.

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
