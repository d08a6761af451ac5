package decide

import (
	"fmt"
	"testing"

	"github.com/rlserver/rlserver/decide/owner"
	"github.com/rlserver/rlserver/limit"
	"github.com/rlserver/rlserver/policy"
	"github.com/rlserver/rlserver/snapshot"
	"github.com/rlserver/rlserver/state"
)

type noPolicies struct{}

func (noPolicies) View() *policy.View { return &policy.View{} }

// A flood of keys with a short window evicts its own units, which are counted, and not those of quotas.
func TestUnpaidUnitsPreferLongWindows(t *testing.T) {
	e := New(Config{Policies: noPolicies{}, Forwarding: &Forwarding{}, Clock: func() int64 { return 0 }})
	allow := func(keys int, window int64) {
		for i := range keys {
			k := check{checkOptions: checkOptions{req: limit.Request{Cost: 2}}}
			k.add(noPolicy, &policy.Ask{Key: fmt.Append(nil, i, window), Spec: limit.Spec{Limit: 5, Burst: 5, Window: window}}, 1)
			e.noteUnpaid(&k, 0, 2, 0)
		}
	}
	const quotas, flood = 20_000, 60_000
	allow(quotas, limit.MaxWindow)
	allow(flood, second)
	kept, bytes := map[int64]uint64{}, int64(0)
	e.unpaid.visitAll(func(r *row[[]unpaid]) bool {
		kept[r.value[0].Spec.Window]++
		bytes += r.bytes()
		return true
	})
	dropped := e.Stats().FallbackUnits[UnitsDropped]
	if kept[limit.MaxWindow] != quotas || dropped != 2*(flood-kept[second]) || bytes > tableBytes || e.unpaid.rows.Load() != 0 {
		t.Errorf("kept %v in %d bytes, and dropped %d units", kept, bytes, dropped)
	}
}

// No later call charges the units of a request with ONCE, so the fallback must.
func TestOnceIsChargedAfterAFallback(t *testing.T) {
	e := New(Config{Forwarding: &Forwarding{}, Clock: func() int64 { return 0 }})
	k := check{checkOptions: checkOptions{req: limit.Request{Cost: 2, ID: 1, Once: true}}}
	k.add(noPolicy, &policy.Ask{Key: []byte("k"), Spec: limit.Spec{Limit: 5, Burst: 5, Window: second}}, 1)
	e.noteUnpaid(&k, 0, 2, 0)
	if e.unpaid.rows.Load() != 1 {
		t.Error("the units are not noted as unpaid")
	}
}

// The encoding is part of the bus protocol. An owner refuses every part of it.
func TestChargeBytes(t *testing.T) {
	spec := limit.Spec{Algorithm: limit.FixedWindow, Limit: 5, Burst: 5, Window: second}
	charge := &owner.Charge{Section: snapshot.Slot{Slot: 7, Records: []state.Record{{Key: []byte("k"), Policy: true, Spec: spec, Bucket: limit.Bucket{B: 9}}}}}
	request := owner.AppendRequest(nil, charge)
	if got := fmt.Sprintf("%x", request); got != "08524c534e41500101030000007fe12295021407000000000104058094ebdc030501016b00000914896bc6" {
		t.Errorf("the request is %s", got)
	}
	store, err := state.New(state.Config{Hash: func([]byte) uint64 { return 0 }, Rand: func() uint64 { return 0 }})
	if err != nil {
		t.Fatal(err)
	}
	call := New(Config{Store: store, Ownership: Standalone{}}).BeginForwarded(true, 1, 0)
	for n := range len(request) + 1 {
		_, err := call.Answer(nil, request[:n])
		if whole := n == len(request); (err == nil) != whole || (store.Stats().PolicyKeys == 1) != whole {
			t.Errorf("%d bytes: %v, %+v", n, err, store.Stats())
		}
	}
}
