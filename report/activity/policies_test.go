package activity

import (
	"fmt"
	"slices"
	"testing"
)

// A report that has no room for all policies keeps the busiest, and says that it is incomplete.
func TestPolicyUsesFitIntoAReport(t *testing.T) {
	const size = 64 << 10
	for count, wantIncomplete := range map[int][]string{1000: {"old"}, 10_000: {"g", "old"}} {
		var recorder Recorder
		h := recorder.Record(func() Health {
			h := Health{Node: "g", Now: 1e18, AllPolicies: true}
			for i := range count {
				h.Policies = append(h.Policies, PolicyUse{Name: fmt.Sprint("client:", i), Decided: uint64(i + 1)})
			}
			return h
		})
		sent := Report{Nodes: []string{"g", "old"}, Health: []Health{h, {Node: "old"}}}
		data, err := sent.Encode(size)
		if err != nil || len(data) > size || len(sent.Health[0].Policies) != count {
			t.Fatalf("%d policies: %d bytes, %v", count, len(data), err)
		}
		received, err := Decode(data)
		uses, incomplete := received.PolicyUses(h.Now)
		busiest := uses[fmt.Sprint("client:", count-1)]
		if err != nil || busiest.Decided != uint64(count) || busiest.LastAt != h.Now || !slices.Equal(incomplete, wantIncomplete) {
			t.Errorf("%d policies: %+v, incomplete on %v, %v", count, busiest, incomplete, err)
		}
	}
}
