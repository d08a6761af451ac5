package raftfsm

import (
	"fmt"
	"math"

	"github.com/cespare/xxhash/v2"

	"github.com/rlserver/rlserver/internal/base/invariant"
	"github.com/rlserver/rlserver/policy"
)

// Hash is equal for members with the same state at the same Index, whether they have replayed the Raft log or restored
// a Raft snapshot. It leaves out the results of requests, whose texts differ between releases, and whatever Raft
// snapshots do not store. It also leaves out detours, the pieces of incomplete entries, and all of the history but its
// latest ID, which may take many megabytes. Members of different releases compare it.
func (v *View) Hash() uint64 { return new(hasher).hash(v) }

// assertAgreement asserts that each member in this process has had the same state at this index.
func (f *FSM) assertAgreement() {
	if v := f.View(); !f.ofGateway && v.Cluster != "" {
		invariant.Same(fmt.Sprintf("the hash of the state of cluster %s at index %d", v.Cluster, v.Index), v.Hash())
	}
}

// hasher computes View.Hash. It remembers the policies of the last view, because encoding them takes most of the time.
type hasher struct{ policies map[*policy.Rule]uint64 }

func (h *hasher) hash(v *View) uint64 {
	digest := xxhash.New()
	s := v.state()
	s.policies = &policy.View{}
	_ = s.write(digest) // a digest does not fail

	b := appendNumber(nil, h.sumPolicies(v.Policies))
	b = appendNumber(b, v.Policies.Records().Checksum())
	for latest := range v.history.Before(math.MaxUint64) {
		b = appendNumber(b, latest.ID)
		break
	}
	_, _ = digest.Write(b)
	return digest.Sum64()
}

func (h *hasher) sumPolicies(policies *policy.View) (sum uint64) {
	codec, known := newPolicyCodec(), h.policies
	h.policies = make(map[*policy.Rule]uint64, policies.Len())
	for r := range policies.From("") {
		codec.slice.Check()
		one, ok := known[r]
		if !ok {
			one = xxhash.Sum64(codec.append(appendNumber(nil, r.Version), r))
		}
		h.policies[r] = one
		sum += one
	}
	return sum
}
