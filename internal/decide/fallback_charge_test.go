package decide

import (
	"fmt"
	"testing"

	"github.com/rlserver/rlserver/limit"
	"github.com/rlserver/rlserver/policy"
	"github.com/rlserver/rlserver/state"
)

// A flood of keys with a short window evicts its own units, which are counted, and not those of quotas.
func TestUnpaidUnitsPreferLongWindows(t *testing.T) {
	e := New(Config{Forwarding: &Forwarding{}, Clock: func() int64 { return 0 }})
	allow := func(keys int, window int64) {
		for i := range keys {
			k := check{checkOptions: checkOptions{req: limit.Request{Cost: 2}}}
			k.add(noPolicy, &policy.Ask{Key: fmt.Append(nil, i, window), Spec: limit.Spec{Limit: 5, Burst: 5, Window: window}}, 1)
			k.decisions[0].Allowed = 1
			e.noteUnpaid(&k, ErrNotExecuted, 0)
		}
	}
	const quotas, flood = 20_000, 60_000
	allow(quotas, limit.MaxWindow)
	allow(flood, second)
	kept, bytes := map[int64]uint64{}, int64(0)
	e.unpaid.visitAll(func(r *row[state.Record]) bool {
		kept[r.value.Spec.Window]++
		bytes += r.bytes()
		return true
	})
	dropped := e.Stats().FallbackUnits[UnitsDropped]
	if kept[limit.MaxWindow] != quotas || dropped != 2*(flood-kept[second]) || bytes > tableBytes || e.unpaid.rows.Load() != 0 {
		t.Errorf("kept %v in %d bytes, and dropped %d units", kept, bytes, dropped)
	}
}
