package state

import (
	"testing"

	"github.com/rlserver/rlserver/limit"
)

const metered = month + " OVERAGE 500"

func meteredUntilJanuary(used int64) endedWindow {
	w := untilJanuary(used)
	w.Overage = 500
	return w
}

func TestOverageOutlasts(t *testing.T) {
	for name, event := range map[string]func(o *owner){
		"an undo of another bucket": func(o *owner) {
			o.undo(o.apply(month + " BUCKET other"))
			o.charge(100)
		},
		"a sender with other windows": func(o *owner) { o.decideBy(o.view.Set(o.rules(metered+" ZONE Asia/Tokyo")...), take(100)) },
		"a fallback":                  func(o *owner) { o.must(o.Accounts.Add(0, o.unpaid(100), o.now)) },
	} {
		t.Run(name, func(t *testing.T) {
			o := newOwner(t, metered)
			o.charge(1200)
			event(o)
			o.expectUsed(1300)
			o.wait(11 * day)
			o.expectPrevious(meteredUntilJanuary(1300))
		})
	}
}

// The bucket still has the ended window, and its limit, when the units arrive.
func TestFirstUnitsOfAWindowBringItsLimit(t *testing.T) {
	o := newOwner(t, month+" LIMIT 7")
	o.charge(1)
	o.wait(11 * day)
	o.apply(metered)
	o.must(o.Accounts.Add(0, o.unpaid(1100), o.now))
	if w := o.lastWindow(); w.Limit != 7 {
		t.Errorf("the window before is %+v", w)
	}
	o.wait(31 * day)
	if w := o.lastWindow(); w.Limit != 1000 || w.Overage != 500 || w.Used != 1100 {
		t.Errorf("got %+v", w)
	}
}

func TestOverageMakesNoQuotaCheapToEvict(t *testing.T) {
	plain := limit.Spec{Algorithm: limit.FixedWindow, Limit: 1000, Burst: 1000, Window: day}
	unlimited := plain.WithOverage(limit.UnlimitedOverage)
	for _, used := range []int64{1, 600, 5000} {
		if got, want := costOfUse(&unlimited, limit.MaxUnits-used, day), costOfUse(&plain, max(1000-used, 0), day); got != want {
			t.Errorf("%d used units cost %d, want %d", used, got, want)
		}
	}
}
