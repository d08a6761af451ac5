package raftfsm

import (
	"fmt"
	"runtime"
	"testing"

	"github.com/rlserver/rlserver/internal/base/system"
	"github.com/rlserver/rlserver/policy"
)

func cpuSeconds() float64 {
	user, kernel := system.CPUSeconds()
	return user + kernel
}

// BenchmarkHash reports the CPU time of a member's hash, with a million records. Before each hash, 5,000 records, a
// policy and the slot table change. The time of those changes is reported apart, and includes Records.Checksum.
// On a Xeon at 2.0 GHz, a hash took 0.55 ms with 100 policies, and 39 ms with 100,000, which is 0.8% of a core.
func BenchmarkHash(b *testing.B) {
	const records, batch = 1_000_000, 5000
	m := newMachine(b)
	m.must(Register{Member{ID: nodeID(1), Name: "n1", Level: BuildLevel}})
	changeRecords := func(first int, tier string) {
		changes := make([]policy.RecordChange, batch)
		for i := range changes {
			n := (first + i) % records
			key := policy.KeyHash{byte(n), byte(n >> 8), byte(n >> 16)}
			changes[i] = policy.RecordChange{Name: fmt.Sprint("customer-", n), Tier: &tier, AddKeys: []policy.KeyHash{key}}
		}
		m.must(recordsOf(changes...))
	}
	for first := 0; first < records; first += batch {
		changeRecords(first, "free")
	}
	for _, policies := range []int{100, 100_000} {
		var rules []*policy.Rule
		for i := range policies {
			rules = append(rules, rule(b, fmt.Sprintf("p%06d", i), fmt.Sprintf(`"limit": 5, "window": "1s", "client": "c%d"`, i)))
		}
		m.must(PolicyReplace{Rules: rules})
		b.Run(fmt.Sprint(policies, "-policies"), func(b *testing.B) {
			m.hasher.hash(m.View())
			runtime.GC()
			var changing, hashing float64
			for b.Loop() {
				n, begun := int(m.index), cpuSeconds()
				changeRecords(n*batch, fmt.Sprint("tier", n))
				m.must(PolicySet{Rule: rule(b, "p000000", fmt.Sprintf(`"limit": %d, "window": "1s"`, n))})
				m.must(Assign{nodeID(1), []Range{{uint16(n % Slots), uint16(n % Slots)}}})
				changed := cpuSeconds()
				m.hasher.hash(m.sampler.next())
				changing += changed - begun
				hashing += cpuSeconds() - changed
			}
			b.ReportMetric(hashing/float64(b.N), "cpu-s/hash")
			b.ReportMetric(changing/float64(b.N), "cpu-s/changes")
		})
	}
}
