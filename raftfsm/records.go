package raftfsm

import (
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/rlserver/rlserver/internal/base/wire"
	"github.com/rlserver/rlserver/internal/base/yield"
	"github.com/rlserver/rlserver/limit"
	"github.com/rlserver/rlserver/policy"
)

// RecordsChange is the command that changes the records of clients, all or none. Its Result describes
// the last change.
type RecordsChange struct {
	Changes []policy.RecordChange
	Now     int64 // the proposer's time, in Unix nanoseconds
}

func (c RecordsChange) kind() Type {
	if slices.ContainsFunc(c.Changes, func(change policy.RecordChange) bool { return change.Until != 0 }) {
		return typeWaitingRecords
	}
	return typeRecordsChange
}

func (c RecordsChange) append(b []byte) []byte {
	const usualSize = 80 // of a change with one key
	b = slices.Grow(appendNumber(b, uint64(c.Now)), usualSize*len(c.Changes))
	var slice yield.Slice
	b = wire.AppendList(b, c.Changes, func(b []byte, change policy.RecordChange) []byte {
		slice.Check()
		return appendRecordChange(b, change)
	})
	if c.kind() == typeWaitingRecords {
		for i := range c.Changes {
			b = appendNumber(b, uint64(c.Changes[i].Until))
		}
	}
	return b
}

func readWaitingRecords(d *decoder) RecordsChange {
	c := readRecordsChange(d)
	for i := range c.Changes {
		c.Changes[i].Until = d.time()
	}
	d.Require(c.kind() == typeWaitingRecords)
	return c
}

func readRecordsChange(d *decoder) RecordsChange {
	c := RecordsChange{Now: d.time()}
	count := d.Count()
	c.Changes = slices.Grow(c.Changes, min(count, policy.MaxRecordChanges))
	var slice yield.Slice
	for len(c.Changes) < count && d.Err() == nil {
		slice.Check()
		c.Changes = append(c.Changes, readRecordChange(d))
	}
	return c
}

func (c RecordsChange) apply(s *state, index uint64) Result {
	records := s.Policies.Records().Copy()
	var last policy.RecordResult
	var slice yield.Slice
	for i := range c.Changes {
		slice.Check()
		var err error
		last, err = records.Apply(&c.Changes[i], index, c.Now)
		if wrong, ok := errors.AsType[*policy.VersionError](err); ok {
			return Result{Refusal: refusedVersion, Want: wrong.Want, Have: wrong.Have}
		}
		if err != nil {
			return refuse("%v", err)
		}
	}
	s.Policies = s.Policies.WithRecords(records)
	return Result{Version: last.Version, Existed: last.Existed}
}

func appendRecordChange(b []byte, c policy.RecordChange) []byte {
	b = appendOptional(appendText(b, c.Name), c.IfVersion, appendNumber)
	b = wire.AppendBool(wire.AppendBool(b, c.Delete), c.Replace)
	b = appendOptional(appendOptional(b, c.Tier, appendText), c.Anchor, appendText)
	b = appendAttrs(b, c.Attrs)
	return wire.AppendList(wire.AppendList(b, c.AddKeys, appendKeyHash), c.DelKeys, appendKeyHash)
}

func readRecordChange(d *decoder) policy.RecordChange {
	return policy.RecordChange{
		Name: d.text(), IfVersion: readOptional(d, d.Uvarint), Delete: d.bool(), Replace: d.bool(),
		Tier: readOptional(d, d.text), Anchor: readOptional(d, d.text), Attrs: readAttrs(d),
		AddKeys: wire.ReadList(d, readKeyHash), DelKeys: wire.ReadList(d, readKeyHash),
	}
}

func appendAttrs(b []byte, attrs map[string]string) []byte {
	var names []string
	if len(attrs) > 0 {
		names = slices.Sorted(maps.Keys(attrs))
	}
	return wire.AppendList(b, names, func(b []byte, name string) []byte { return appendText(appendText(b, name), attrs[name]) })
}

func readAttrs(d *decoder) (attrs map[string]string) {
	read := func(d *decoder) [2]string { return [2]string{d.text(), d.text()} }
	for _, pair := range readSorted(d, "attribute", read, func(pair [2]string) string { return pair[0] }) {
		if attrs == nil {
			attrs = map[string]string{}
		}
		attrs[pair[0]] = pair[1]
	}
	return attrs
}

func appendKeyHash(b []byte, key policy.KeyHash) []byte { return append(b, key[:]...) }

func readKeyHash(d *decoder) (key policy.KeyHash) {
	copy(key[:], d.Take(len(key)))
	return key
}

// saveRecords writes the records in name order.
func (s *state) saveRecords(write func([]byte)) {
	writeChunks(write, s.Policies.Records().From(""), func(b []byte, r policy.Record) []byte {
		b = appendText(appendNumber(b, r.Version), r.Name)
		b = appendText(appendText(b, r.Tier), r.Anchor)
		b = appendAttrs(appendNumber(b, uint64(r.AnchorSince)), r.Attrs)
		return wire.AppendList(b, r.Keys, appendKeyHash)
	})
}

func (s *state) restoreRecords(d *decoder) {
	records := s.restoredRecords()
	var slice yield.Slice
	for n := d.Count(); n > 0 && d.Err() == nil; n-- {
		slice.Check()
		records.Put(&policy.Record{
			Version: d.Uvarint(), Name: d.text(), Tier: d.text(), Anchor: d.text(),
			AnchorSince: d.time(), Attrs: readAttrs(d), Keys: wire.ReadList(d, readKeyHash),
		})
	}
}

// saveFormerDates writes Former and Until of the records that have them.
func (s *state) saveFormerDates(write func([]byte)) {
	writeChunks(write, s.Policies.Records().WithFormerDates(), func(b []byte, r policy.Record) []byte {
		return appendNumber(appendText(appendText(b, r.Name), r.Former), uint64(r.Until))
	})
}

func (s *state) restoreFormerDates(d *decoder) {
	records := s.restoredRecords()
	for n := d.Count(); n > 0 && d.Err() == nil; n-- {
		record, exists := records.Get(d.text())
		record.Former, record.Until = d.text(), d.time()
		if d.Require(exists); exists {
			records.Put(&record)
		}
	}
}

// restoredRecords returns the records of a state that is being read from a Raft snapshot. Nothing else uses
// them yet, so all sections change them in place.
func (s *state) restoredRecords() *policy.Records {
	if records := s.Policies.Records(); records == nil {
		s.Policies = s.Policies.WithRecords(records.Copy())
	}
	return s.Policies.Records()
}

// GrantSet is the command that sets or removes a grant. Result.Version is the previous amount.
type GrantSet struct{ Grant policy.Grant }

func (GrantSet) kind() Type               { return typeGrantSet }
func (c GrantSet) append(b []byte) []byte { return appendGrant(b, c.Grant) }
func readGrantSet(d *decoder) GrantSet    { return GrantSet{readGrant(d)} }

func (c GrantSet) apply(s *state, _ uint64) Result {
	records := s.Policies.Records().Copy()
	previous, err := records.SetGrant(c.Grant)
	if err != nil {
		return refuse("%v", err)
	}
	s.Policies = s.Policies.WithRecords(records)
	return Result{Version: uint64(previous)}
}

// grantsExpire is the command with which the leader deletes grants that have ended.
type grantsExpire struct{ now int64 }

// maxExpiredGrants is the most grants that one grantsExpire deletes. It is part of the entry's meaning.
const maxExpiredGrants = 10_000

func (grantsExpire) kind() Type                { return typeGrantsExpire }
func (c grantsExpire) append(b []byte) []byte  { return appendNumber(b, uint64(c.now)) }
func readGrantsExpire(d *decoder) grantsExpire { return grantsExpire{d.time()} }

func (c grantsExpire) apply(s *state, _ uint64) Result {
	records := s.Policies.Records().Copy()
	records.ExpireGrants(c.now, maxExpiredGrants)
	s.Policies = s.Policies.WithRecords(records)
	return Result{}
}

func appendGrant(b []byte, g policy.Grant) []byte {
	b = appendNumber(appendText(appendText(b, g.Client), g.Bucket), uint64(g.Units))
	return appendNumber(appendNumber(b, uint64(g.From)), uint64(g.End))
}

func readGrant(d *decoder) policy.Grant {
	return policy.Grant{Client: d.text(), Bucket: d.text(), Units: d.AtMost(limit.MaxUnits), From: d.time(), End: d.time()}
}

func (s *state) saveGrants(write func([]byte)) {
	writeChunks(write, s.Policies.Records().AllGrants(), appendGrant)
}

func (s *state) restoreGrants(d *decoder) {
	for _, g := range wire.ReadList(d, readGrant) {
		if _, err := s.restoredRecords().SetGrant(g); err != nil {
			d.Fail(fmt.Errorf("a grant cannot be restored: %w", err))
		}
	}
}
