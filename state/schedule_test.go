package state

import (
	"testing"
	"time"

	"github.com/rlserver/rlserver/limit"
	"github.com/rlserver/rlserver/policy"
)

// monthlyQuota is one client of a policy with 100 units a month, in January 2027.
type monthlyQuota struct {
	t    *testing.T
	s    *Store
	view *policy.View
}

func january(n int) int64 { return time.Date(2027, time.January, n, 12, 0, 0, 0, time.UTC).UnixNano() }

// anchor changes the policy without telling the store.
func (q *monthlyQuota) anchor(anchor string) {
	p := policy.Policy{Name: "p", Limit: 100, Months: 1, Algorithm: limit.FixedWindow, Anchor: anchor}
	rule, err := policy.Compile(p, limit.DefaultBounds())
	if err != nil {
		q.t.Fatal(err)
	}
	q.view = q.view.Set(rule.WithVersion(q.view.Newest() + 1))
}

// anchorClient changes the anchor in the client's record without telling the store.
func (q *monthlyQuota) anchorClient(anchor string, now int64) {
	q.changeClient(policy.RecordChange{Anchor: &anchor}, now)
}

func (q *monthlyQuota) changeClient(change policy.RecordChange, now int64) {
	change.Name = "c"
	records := q.view.Records().Copy()
	if _, err := records.Apply(&change, q.view.Newest()+1, now); err != nil {
		q.t.Fatal(err)
	}
	q.view = q.view.WithRecords(records)
}

func (q *monthlyQuota) follow(now int64) { q.s.Schedules.Follow(q.view, now) }

func (q *monthlyQuota) decide(cost, now int64) limit.Decision {
	rule, out := q.view.Get("p"), make([]limit.Decision, 1)
	about := &policy.Request{Client: []byte("c"), Now: now}
	ask := Ask{Key: rule.Bucket(nil, about), Spec: rule.Spec}
	q.view.Personalize(&ask, rule, about)
	if _, err := q.s.DecideAll([]Ask{ask}, take(cost), now, out); err != nil {
		q.t.Fatal(err)
	}
	return out[0]
}

// move replaces the store with one that has received its changes, as in a restart or a takeover.
func (q *monthlyQuota) move(now int64) {
	next := newStore(q.t, func(c *Config) { c.Collect = ForReplica })
	q.s.Changes.Changed(ForReplica, 0, now, func(_ int64, records []Record) { next.Install(0, records, now, 0) })
	q.s = next
	q.follow(now)
}

// restore replaces the store with one that has loaded its backup, and has last seen the policies in seen.
func (q *monthlyQuota) restore(seen *policy.View, now int64) {
	next := newStore(q.t, func(c *Config) { c.Collect = ForReplica })
	next.Schedules.Follow(seen, now)
	q.s.RecordsAt(0, 0, now, func(_ int64, records []Record) {
		if _, err := next.Accounts.Restore(0, records[0], now, RestoreOptions{}); err != nil {
			q.t.Fatal(err)
		}
	})
	q.s = next
}

// A bucket arrives with an anchor that neither the store nor the sender of a request has seen yet.
func TestOlderScheduleReturnsNoUnits(t *testing.T) {
	q := &monthlyQuota{t: t, s: newStore(t, func(c *Config) { c.Collect = ForReplica }), view: new(policy.View)}
	q.anchor("2027-01-01T12:00")
	q.anchorClient("2027-01-10T12:00", january(6))
	older := q.view
	q.anchorClient("2027-01-03T12:00", january(20))
	q.decide(100, january(20))
	q.restore(older, january(20))
	q.view = older
	if d := q.decide(1, january(20)); d.Allowed != 0 {
		t.Errorf("got %+v, want a denial", d)
	}
}

// A client gets its anchor and is charged while Schedules.Follow visits the buckets for an earlier change.
func TestVisitSparesNewerBuckets(t *testing.T) {
	q := &monthlyQuota{t: t, s: newStore(t, func(c *Config) { c.Collect = ForReplica }), view: new(policy.View)}
	q.follow(january(4))
	q.anchor("2027-01-10T12:00")
	visited, begun := q.view, january(5)
	q.anchorClient("2027-01-25T12:00", begun+int64(time.Millisecond))
	q.decide(100, begun+int64(time.Millisecond))
	q.s.Schedules.Follow(visited, begun)
	if d := q.decide(1, january(20)); d.Allowed != 0 {
		t.Errorf("got %+v, want a denial until January 25", d)
	}
}

// A backup does not say since when a billing date applies, so a bucket without a policy must follow it first too.
func TestBackupOfLeftBucketHasTheClientsWindows(t *testing.T) {
	q := &monthlyQuota{t: t, s: newStore(t, func(c *Config) { c.Collect = ForReplica }), view: new(policy.View)}
	q.s.UsePolicies(func() *policy.View { return q.view })
	q.anchor("2027-01-01T12:00")
	q.decide(100, january(5))
	q.view = q.view.Delete("p")
	q.anchorClient("2027-01-10T12:00", january(6))
	var used []int64
	q.s.RecordsAt(0, 0, january(20), func(_ int64, records []Record) {
		for _, r := range records {
			used = append(used, limit.Used(r.Spec, &r.Bucket, january(20)))
		}
	})
	if len(used) != 1 || used[0] != 0 {
		t.Errorf("the backup has the counts %v, want one whose window has ended on January 10", used)
	}
}

func TestFollowSchedules(t *testing.T) {
	// The client uses all units on January 5. Each case ends on January 20.
	for name, test := range map[string]struct {
		then func(q *monthlyQuota)
		days int64 // until the units return
	}{
		"boundary between the charge and the change": {days: 12, then: func(q *monthlyQuota) {
			q.follow(january(20))
			q.anchor("2027-01-10T12:00")
		}},
		"move after the change": {days: 12, then: func(q *monthlyQuota) {
			q.follow(january(15))
			q.anchor("2027-01-10T12:00")
			q.follow(january(15))
			q.move(january(16))
		}},
		"move before the change": {days: 12, then: func(q *monthlyQuota) {
			q.move(january(15))
			q.anchor("2027-01-10T12:00")
		}},
		"move after the new boundary": {days: 0, then: func(q *monthlyQuota) {
			q.anchor("2027-01-10T12:00")
			q.follow(january(6))
			q.move(january(15))
		}},
		"the old owner missed the change": {days: 12, then: func(q *monthlyQuota) {
			q.anchor("2027-01-10T12:00")
			q.move(january(15))
		}},
		"the old owner missed the change, and the boundary comes after the move": {days: 0, then: func(q *monthlyQuota) {
			q.anchor("2027-01-10T12:00")
			q.move(january(6))
		}},
		"the old owner missed a change that the client's older anchor does not explain": {days: 12, then: func(q *monthlyQuota) {
			q.anchorClient("2026-11-20T12:00", january(-40))
			q.anchorClient("", january(-39))
			q.anchor("2027-01-10T12:00")
			q.move(january(15))
		}},
		"restore before the store has seen the policy": {days: 12, then: func(q *monthlyQuota) {
			q.anchorClient("2027-01-10T12:00", january(15))
			q.restore(new(policy.View), january(20))
		}},
		"restore before the store has seen that the record is replaced": {days: 12, then: func(q *monthlyQuota) {
			q.anchorClient("2027-01-25T12:00", january(6))
			replaced := q.view
			q.anchorClient("2027-01-10T12:00", january(15))
			q.restore(replaced, january(20))
		}},
		"restore of a bucket whose window ended while the client was idle": {days: 0, then: func(q *monthlyQuota) {
			q.anchorClient("2027-01-10T12:00", january(6))
			q.follow(january(15))
			backedUp := q.view
			q.s.UsePolicies(func() *policy.View { return backedUp })
			q.view = q.view.WithRecords(nil)
			q.anchorClient("2027-01-10T12:00", january(15)) // a restore writes the record anew
			q.restore(new(policy.View), january(15))
		}},
		"the record is deleted": {days: 5, then: func(q *monthlyQuota) {
			q.anchor("2027-01-10T12:00")
			q.anchorClient("2027-01-25T12:00", january(6))
			q.follow(january(6))
			q.follow(january(15))
			q.changeClient(policy.RecordChange{Delete: true}, january(15))
			q.follow(january(15))
		}},
		"the policy is deleted and created again": {days: 12, then: func(q *monthlyQuota) {
			q.view = q.view.Delete("p")
			q.follow(january(15))
			q.anchor("2027-01-10T12:00")
			q.follow(january(15))
		}},
		"the old owner missed a change to the same boundaries": {days: 12, then: func(q *monthlyQuota) {
			q.anchor("2026-03-01T12:00")
			q.move(january(15))
		}},
		"changed back after the new boundary": {days: 0, then: func(q *monthlyQuota) {
			q.anchor("2027-01-10T12:00")
			q.follow(january(6))
			q.follow(january(15))
			q.anchor("2027-01-01T12:00")
		}},
		"the client's boundary was before its change": {days: 12, then: func(q *monthlyQuota) {
			q.anchorClient("2027-01-10T12:00", january(15))
			q.follow(january(15))
			q.move(january(16))
		}},
		"the client's boundary came after its change": {days: 0, then: func(q *monthlyQuota) {
			q.anchorClient("2027-01-10T12:00", january(6))
			q.follow(january(19))
		}},
		"the client's anchor outlasts a change of the policy's": {days: 12, then: func(q *monthlyQuota) {
			q.anchorClient("2026-12-01T12:00", january(6))
			q.decide(0, january(6))
			q.anchor("2027-01-10T12:00")
			q.follow(january(7))
		}},
		"two changes before any boundary": {days: 3, then: func(q *monthlyQuota) {
			q.anchor("2027-01-25T12:00")
			q.follow(january(6))
			q.anchor("2027-01-23T12:00")
			q.follow(january(7))
		}},
	} {
		t.Run(name, func(t *testing.T) {
			q := &monthlyQuota{t: t, s: newStore(t, func(c *Config) { c.Collect = ForReplica }), view: new(policy.View)}
			q.anchor("2027-01-01T12:00")
			q.follow(january(1))
			q.decide(100, january(5))
			test.then(q)
			now := january(20)
			for range 2 { // before and after the store sees the last change
				if d := q.decide(0, now); d.ResetMS != test.days*day/1e6 || (d.Remaining == 100) != (test.days == 0) {
					t.Errorf("got %+v, want the units back in %d days", d, test.days)
				}
				q.follow(now)
			}
			checkStore(t, q.s)
			if test.days > 0 && q.s.Sweep(now+(test.days+31)*day, Slots).Deleted != 1 {
				t.Error("the sweep kept a bucket whose window and the next one have ended")
			}
		})
	}
}

// The replica learns late of an earlier change of another policy, and not yet of the one that its copy has followed.
func TestLaggingReplicaKeepsTheOwnersWindows(t *testing.T) {
	const other = "; q TIER q WINDOW "
	o, replica := newOwner(t, month+other+"1mo"), newOwner(t, month+other+"1mo")
	replica.SetCopy(0, true)
	o.charge(7)
	o.apply(month + other + "1mo ZONE Asia/Tokyo")
	o.apply("p WINDOW 1h" + other + "1mo ZONE Asia/Tokyo")
	o.wait(second)
	replicate(o.Store, replica.Store, ForReplica, replica.now)
	replica.apply(month + other + "1mo ZONE Asia/Tokyo")
	replica.wait(second)
	sameContent(t, "replica", replica.Store, o.Store, []uint16{0}, o.now)
}
