package cluster

import (
	"errors"

	"github.com/rlserver/rlserver/internal/base/yield"
	"github.com/rlserver/rlserver/policy"
	"github.com/rlserver/rlserver/raftfsm"
)

// Records returns the store that changes the cluster's client records and grants. The View of Policies
// has them.
func (n *Node) Records() policy.RecordStore { return memberRecords{n.Policies()} }

type memberRecords struct{ policies Policies }

// ChangeRecords implements policy.RecordStore.
func (m memberRecords) ChangeRecords(changes []policy.RecordChange, done func(policy.RecordResult, error)) {
	if err := checkRecordChanges(changes); err != nil {
		done(policy.RecordResult{}, err)
		return
	}
	c := raftfsm.RecordsChange{Changes: changes, Now: m.policies.n.cfg.Clock.Now()}
	m.policies.propose(c, func(r raftfsm.Result, err error) {
		if wrong, ok := errors.AsType[*policy.VersionError](err); ok {
			wrong.Record = true
		}
		done(policy.RecordResult{Version: r.Version, Existed: r.Existed}, err)
	})
}

// checkRecordChanges keeps invalid changes out of the Raft log.
func checkRecordChanges(changes []policy.RecordChange) error {
	if len(changes) == 0 || len(changes) > policy.MaxRecordChanges {
		return refusal("one write may change 1 to %d records, got %d", policy.MaxRecordChanges, len(changes))
	}
	var slice yield.Slice
	for i := range changes {
		slice.Check()
		if err := changes[i].Check(); err != nil {
			return err
		}
	}
	return nil
}

// SetGrant implements policy.RecordStore.
func (m memberRecords) SetGrant(g policy.Grant, done func(previous int64, err error)) {
	m.policies.propose(raftfsm.GrantSet{Grant: g}, func(r raftfsm.Result, err error) { done(int64(r.Version), err) })
}
