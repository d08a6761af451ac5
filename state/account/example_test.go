package account_test

import (
	"fmt"
	"time"

	"github.com/rlserver/rlserver/limit"
	"github.com/rlserver/rlserver/state/account"
)

// A key may use 1,000 units in an hour. Its owner has counted 100 when it fails, but has sent only 70 of them to the replica.
// The replica takes over and counts 50 more. Then the failed node comes back with its copy.
//
// The true count is 150. The sum of both counts would be 220, and the higher one would be 120. So the account keeps
// the 70 units from before the takeover as a base, and compares the copy only with those.
func Example() {
	const (
		oldVersion = 1 // of the slot, under the failed owner
		newVersion = 2 // since the takeover
	)
	now := time.Date(2027, time.January, 10, 12, 0, 0, 0, time.UTC).UnixNano()
	spec := limit.Spec{Algorithm: limit.FixedWindow, Limit: 1000, Burst: 1000, Window: int64(time.Hour)}
	units := func(n int64) *account.Count {
		c := &account.Count{Spec: spec}
		limit.Count(spec, &c.Bucket, now, n)
		return c
	}

	gaps := account.Gaps{Versions: []uint64{newVersion}, Since: now}
	a := account.New(account.Facts{Now: now, Gaps: gaps}, []byte("key"), account.Plain)
	a.Current = units(70)

	show := func(event string) {
		c := a.Current
		used, base := limit.Used(spec, &c.Bucket, now), limit.Used(spec, &c.Bases[0].Bucket, now)
		fmt.Printf("%s: %d used, %d of them before the takeover\n", event, used, base)
	}

	a.Add(units(50))
	show("50 more are counted")

	// The copy has 30 units more than the base. They are added to the count and to the base.
	a.Merge(units(100), oldVersion)
	show("the copy with 100 returns")

	// Now the copy has no more than the base.
	a.Merge(units(100), oldVersion)
	show("it returns again")

	// A backup replaces the count if it has less left. Its 10 further units count as from before the takeover,
	// so no copy can add them a second time.
	a.Restore(units(160), false)
	show("a backup with 160 is restored")

	// Output:
	// 50 more are counted: 120 used, 70 of them before the takeover
	// the copy with 100 returns: 150 used, 100 of them before the takeover
	// it returns again: 150 used, 100 of them before the takeover
	// a backup with 160 is restored: 160 used, 110 of them before the takeover
}
