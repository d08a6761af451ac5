package raftfsm

import (
	"fmt"
	"math"

	"github.com/cespare/xxhash/v2"
	"github.com/hashicorp/raft"

	"github.com/rlserver/rlserver/internal/base/invariant"
	"github.com/rlserver/rlserver/policy"
	"github.com/rlserver/rlserver/policy/history"
)

// hash is equal for members with the same state at the same Index, whether they have replayed the Raft log or restored
// a Raft snapshot. It leaves out the results of requests, whose texts differ between releases, and whatever Raft
// snapshots do not store. It also leaves out the pieces of incomplete entries, and all of the history but its
// latest ID, which may take many megabytes. Members of different releases compare it.
func (v *View) hash() uint64 { return new(hasher).hash(v) }

// GatewayHash is hash without the history, which gateways lack. It is equal for a member and its gateways, unless
// the cluster uses a feature level above theirs.
func (v *View) GatewayHash() uint64 {
	ofGateway := *v
	ofGateway.history = history.Log{}
	return ofGateway.hash()
}

// assertHashEvery is the number of entries between two assertions of the hash. One for each entry would take a third of make soak.
const assertHashEvery = 16

// assertAgreement asserts that the members in this process agree on an entry that has been applied, and on the state after it.
func (f *FSM) assertAgreement(log *raft.Log) {
	v := f.View()
	if f.ofGateway || v.Cluster == "" {
		return
	}
	at := fmt.Sprintf("at index %d of cluster %s", log.Index, v.Cluster)
	invariant.Same("the hash of the entry "+at, xxhash.Sum64(log.Data))
	if log.Index%assertHashEvery == 0 {
		invariant.Same("the hash of the state "+at, v.hash())
	}
}

// hasher computes View.hash. It remembers the policies of the last view, because encoding them takes most of the time.
type hasher struct{ policies map[*policy.Rule]uint64 }

func (h *hasher) hash(v *View) uint64 {
	digest := xxhash.New()
	s := v.state()
	s.Policies = &policy.View{}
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
