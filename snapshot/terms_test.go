package snapshot

import (
	"bytes"
	"testing"

	"github.com/rlserver/rlserver/limit"
	"github.com/rlserver/rlserver/policy"
	"github.com/rlserver/rlserver/state"
	"github.com/rlserver/rlserver/state/account"
)

func TestGoldenTerms(t *testing.T) {
	want := format2Slot(t)
	daily := limit.Spec{Algorithm: limit.FixedWindow, Limit: 100, Burst: 100, Window: policy.QuotaWindow}
	want.Records = []state.Record{
		{Key: []byte("downgraded"), Policy: true, Spec: monthly(t), Bucket: limit.Spent(monthly(t), want.Written), Terms: &account.Terms{
			Plan:   policy.Plan{Name: "pro", Limit: 1000, Granted: 50, Overage: 500, Sent: true},
			Former: account.Former{Limit: 5000, Overage: limit.MaxUnits, Used: 3000},
		}},
		{
			Key: []byte("a month that became a day, five days ago"), Policy: true, Spec: daily,
			Bucket: limit.Spent(daily, want.Written-5*daily.Window), Terms: &account.Terms{Start: want.Written - 20*daily.Window},
		},
	}
	file := write(t, true, want)
	compareGolden(t, "terms.snapshot", file)
	f := read(bytes.NewReader(file), sameClock)
	if len(f.slots) != 1 || len(f.slots[0].Records) != 2 {
		t.Fatalf("got %+v, %v, %v", f.slots, f.errs, f.err)
	}
	for i, got := range f.slots[0].Records {
		if want := want.Records[i]; got.Bucket != want.Bucket || *got.Terms != *want.Terms {
			t.Errorf("got %+v with %+v, want %+v", got, got.Terms, want)
		}
	}
}
