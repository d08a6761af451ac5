package raftfsm

import (
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/rlserver/rlserver/policy"
)

// Nodes of different releases compare their hashes. If these values change, older nodes must not receive the new
// ones: give statusReply.Hashes in package cluster another name in JSON.
func TestGoldenHashes(t *testing.T) {
	for name, want := range map[string]uint64{
		"1": 0x398a01e9573c460f, "detours": 0x8eb3398859e1c7bc, "domains": 0xed8033b55b95645e, "gaps": 0x8e4baaaf51caedb3,
		"history": 0xde5f7aa50913955f, "records": 0x17c761cb195602d7, "replicas": 0xbe0340848eff3e44, "slow": 0x44e8b7b6239a4ae4,
	} {
		m := restored(t, readGolden(t, filepath.Join("testdata", "snapshots", name)), 0)
		if got := m.View().hash(); got != want {
			t.Errorf("%q: %#x", name, got)
		}
	}
}

func TestHashIsEqualAfterReplayAndRestore(t *testing.T) {
	var samples []userChange
	for _, name := range []string{"replace-1", "replace-1-temporary", "replace-1-callers", "set-1-bucket", "delete-1"} {
		samples = append(samples, golden(t)["policy-"+name].(userChange))
	}
	rng, m := rand.New(rand.NewPCG(1, 2)), newMachine(t)
	var kept hasher
	for i := range 60 {
		switch i % 20 {
		case 10:
			m.must(byAda(loadList(t, m.View(), scattered(uint32(i), 2*policy.MinPacked), 0)))
		case 19:
			m.must(grantsExpire{2e18})
		default:
			m.do(byAda(randomChange(t, rng, samples)))
		}
		if got, want := kept.hash(m.View()), restored(t, m.bytes(), m.index).View().hash(); got != want {
			t.Fatalf("at index %d, the hash is %x after the replay, and %x after a restore", m.index, got, want)
		}
	}
}

func TestHashIgnoresRefusals(t *testing.T) {
	a, b := newMachine(t), newMachine(t)
	if a.do(nodeRemove{nodeID(1)}) == b.do(nodeRemove{nodeID(2)}) || a.View().hash() != b.View().hash() {
		t.Error("the results are equal, or the hashes differ")
	}
}

// All these entries get the same index, and lead to different states.
func TestHashFindsEachDifference(t *testing.T) {
	base := newMachine(t)
	for n := range 2 {
		base.must(Register{Member{ID: nodeID(n), Name: fmt.Sprint("n", n), Level: BuildLevel}})
	}
	base.StoreConfiguration(base.index, raft.Configuration{Servers: []raft.Server{{ID: raft.ServerID(nodeID(0))}}})
	base.must(UseLevel{slowLevel})
	base.must(Assign{nodeID(0), []Range{{0, 9}}})
	limitOf := func(n int) PolicySet {
		return PolicySet{Rule: rule(t, "p", fmt.Sprintf(`"limit": %d, "window": "1s"`, n))}
	}
	tierOf := func(tier string) Command { return recordsOf(policy.RecordChange{Name: "c", Tier: &tier}) }
	grantOf := func(units int64) Command {
		return GrantSet{policy.Grant{Client: "c", Bucket: "p", Units: units, End: 2e18}}
	}
	listOf := func(end uint32) Command { return loadList(t, base.View(), scattered(0, end), 0) }
	saved, seen := base.bytes(), map[uint64]int{}
	for i, c := range []Command{
		NodeAdd{"nobody"},
		UseLevel{BuildLevel},
		found{nodeID(9)},
		limitOf(2), limitOf(10), byAda(limitOf(2)), listOf(2 * policy.MinPacked), listOf(2*policy.MinPacked + 1),
		tierOf("free"), tierOf("pro"), grantOf(1), grantOf(2),
		DomainReplace{Domains: domains(t, "domain: d\n")},
		Assign{nodeID(0), []Range{{10, 10}}},
		Assign{nodeID(1), []Range{{10, 10}}},
		SetReplica{nodeID(0), 1, nodeID(1), 2, []SlotVersion{{0, base.index}}},
		TakeOver{Node: nodeID(0), Epoch: 1, Forced: true},
		nodeRemove{nodeID(1)},
		NodeDrain{nodeID(1), true, false},
		SetSlow{nodeID(1), true},
		SetZone{nodeID(1), "a"},
		SetBalance{BalancePaused},
	} {
		m := restored(t, saved, base.index)
		m.must(c)
		hash := m.View().hash()
		if other, ok := seen[hash]; ok {
			t.Errorf("the entries %d and %d lead to the same hash", other, i)
		}
		seen[hash] = i
	}
}

// Two members whose samples are due at different times keep finding a common index, at any rate of entries.
func TestSamplesMeet(t *testing.T) {
	for _, perSample := range []uint64{1, 3, 64, 100, 5000} {
		var samplers [2]sampler
		chosen, lastMet := map[uint64]int{}, uint64(1000)
		for index := lastMet; index < 1000+30*perSample; index++ {
			view := &View{Index: index}
			for i := range samplers {
				samplers[i].observe(view)
				if (index+uint64(i)*perSample/3)%perSample != 0 {
					continue
				}
				at := samplers[i].next().Index
				if chosen[at] |= 1 << i; chosen[at] == 3 {
					lastMet = index
				}
			}
			if index-lastMet > 3*perSample {
				t.Fatalf("%d entries for each sample: no common index from %d to %d", perSample, lastMet, index)
			}
		}
	}
}
