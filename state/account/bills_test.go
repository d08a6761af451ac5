package account_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/rlserver/rlserver/limit"
	"github.com/rlserver/rlserver/policy"
	"github.com/rlserver/rlserver/state"
	"github.com/rlserver/rlserver/state/account"
)

const (
	threePlans = "free TIER free WINDOW 1mo BUCKET m LIMIT 100; scale TIER scale WINDOW 1mo BUCKET m LIMIT 5000 OVERAGE unlimited;" +
		"pro TIER pro WINDOW 1mo BUCKET m OVERAGE 500"
	metered = month + " OVERAGE 500"
)

// follow lets a second pass, and the buckets follow their plans.
func (o *owner) follow() {
	o.now += second
	o.Plans.Follow(func() int64 { return o.now }, func(uint16) bool { return true })
}

func (o *owner) plan(tier string) uint64 {
	defer o.follow()
	return o.record(tier, billingDate)
}

func (o *owner) grant(units int64) {
	o.setGrant("c", units)
	o.follow()
}

func (o *owner) setGrant(client string, units int64) {
	g, err := o.view.NewGrant(client, "m", units, o.now)
	o.must(err)
	records := o.view.Records().Copy()
	_, err = records.SetGrant(g)
	o.must(err)
	o.publish(o.view.WithRecords(records))
}

func (o *owner) expireGrants(leadersTime int64) {
	records := o.view.Records().Copy()
	records.ExpireGrants(leadersTime, 10)
	o.publish(o.view.WithRecords(records))
}

func (o *owner) reserve(units int64) { o.decideBy(o.view, limit.Request{ID: 1, Cost: units}) }
func (o *owner) end(units int64)     { o.decideBy(o.view, limit.Request{ID: 1, Cost: units, End: true}) }

// passDate goes to just after the billing date, when the leader has deleted the grants.
func (o *owner) passDate() {
	o.now = max(o.now, january(20)+second)
	o.expireGrants(o.now)
	o.follow()
}

func (o *owner) bill() account.Bill { return o.Accounts.Bill(home, o.ask().Key, o.now) }

func meteredUntilJanuary(used int64) endedWindow {
	return endedWindow{Start: january(20) - 31*day, End: january(20), Limit: 1000, Overage: 500, Used: used}
}

func describeBill(t account.Terms, used int64) string {
	return fmt.Sprintf("%s: %d of %d, %d over, overage %d", t.Plan.Name, used, t.Plan.Total(), t.Over(used), min(t.Overage(), 9999))
}

func TestBills(t *testing.T) {
	for name, test := range map[string]struct {
		story func(o *owner) // it begins with 1,200 units on the plan pro
		want  string
	}{
		"an upgrade": {func(o *owner) { o.plan("scale") }, "scale: 1200 of 5000, 0 over, overage 9999"},
		"a higher limit": {func(o *owner) {
			o.apply(threePlans + " LIMIT 1100")
			o.wait(second)
		}, "pro: 1200 of 1100, 100 over, overage 500"},
		"an upgrade and a fallback": {func(o *owner) {
			o.record("scale", billingDate)
			o.must(o.Accounts.Add(home, o.unpaid(7), o.now))
		}, "scale: 1207 of 5000, 0 over, overage 9999"},
		"an upgrade and a sender that lags": {func(o *owner) {
			old := o.view
			o.plan("scale")
			o.decideBy(old, take(7))
		}, "scale: 1207 of 5000, 0 over, overage 9999"},
		"an upgrade while the bucket is under way": {func(o *owner) {
			moving := o.copy()
			o.load(nil)
			o.plan("scale")
			o.load(moving)
			o.wait(second)
		}, "scale: 1200 of 5000, 0 over, overage 9999"},
		"a grant before a new node first follows the plans": {func(o *owner) {
			o.load(nil)
			o.Store = o.newStore(state.ForReplica)
			o.charge(1200)
			o.grant(50)
		}, "pro: 1200 of 1050, 150 over, overage 500"},
		"an upgrade that is undone": {func(o *owner) {
			id := o.plan("scale")
			o.charge(7)
			o.undo(id)
			o.follow()
		}, "pro: 1207 of 1000, 207 over, overage 500"},
		"a higher limit that is undone": {func(o *owner) {
			id := o.apply(threePlans + " LIMIT 9000")
			o.wait(second)
			o.undo(id)
			o.charge(7)
		}, "pro: 1207 of 1000, 207 over, overage 500"},
		"a downgrade and a free request": {func(o *owner) {
			o.plan("scale")
			o.charge(1800)
			o.plan("pro")
			o.reserve(0)
		}, "pro: 3000 of 1000, 0 over, overage 500"},
		"a downgrade and a settlement": {func(o *owner) {
			o.reserve(50)
			o.plan("free")
			o.end(0)
		}, "free: 1200 of 100, 200 over, overage 500"},
		"a downgrade, after which reserved units return": {func(o *owner) {
			o.plan("scale")
			o.reserve(3000)
			o.plan("pro")
			o.end(50)
			o.charge(7)
		}, "pro: 1257 of 1000, 7 over, overage 500"},
		"a downgrade and a reset": {func(o *owner) {
			o.plan("scale")
			o.plan("pro")
			o.ResetPolicy(o.ask(), o.now)
			o.charge(1100)
		}, "pro: 1100 of 1000, 100 over, overage 500"},
		"a downgrade, and a fallback's units from before": {func(o *owner) {
			o.plan("scale")
			late := o.unpaid(70)
			o.plan("pro")
			o.charge(7)
			o.must(o.Accounts.Add(home, late, o.now))
		}, "pro: 1277 of 1000, 7 over, overage 500"},
		"a downgrade and a grant of the difference": {func(o *owner) {
			o.plan("free")
			o.grant(900)
		}, "free: 1200 of 1000, 0 over, overage 0"},
		"a downgrade and a mistake": {func(o *owner) {
			o.plan("scale")
			o.plan("pro")
			id := o.apply("pro WINDOW 1m BUCKET other LIMIT 9000")
			o.charge(7)
			o.undo(id)
			o.follow()
		}, "pro: 1200 of 1000, 0 over, overage 500"},
		"a downgrade and a backup from before": {func(o *owner) {
			o.plan("scale")
			backup := o.backUp()
			o.plan("pro")
			o.load(nil)
			o.restoreAll(backup, state.RestoreOptions{})
		}, "pro: 1200 of 1000, 0 over, overage 500"},
		"a smaller grant": {func(o *owner) {
			o.grant(5000)
			o.grant(50)
		}, "pro: 1200 of 1050, 150 over, overage 500"},
		"a grant that a leader deletes early": {func(o *owner) {
			o.grant(150)
			o.expireGrants(january(20))
			o.follow()
		}, "pro: 1200 of 1150, 50 over, overage 500"},
	} {
		t.Run(name, func(t *testing.T) {
			for variant := range 4 {
				o, reads := newOwner(t, threePlans), variant%2 == 1
				o.namesNoPolicy = variant >= 2
				o.charge(1200)
				test.story(o)
				var shown account.Terms
				if reads {
					shown = o.bill().Current
				}
				o.passDate()
				for _, later := range []string{"free", "scale"} {
					o.plan(later)
					w := o.bill().Ended[0]
					if got := describeBill(w.Terms, w.Used); got != test.want || reads && describeBill(shown, w.Used) != got {
						t.Errorf("got %q, want %q; at its end, the window had %+v", got, test.want, shown)
					}
					o.charge(1)
				}
				if next := o.bill().Current; next.Former != (account.Former{}) {
					t.Errorf("the next window has %+v", next)
				}
			}
		})
	}
}

// The client has no record, and its plan has the same limits as another one.
func TestBillFollowsThePolicyOfTheCharge(t *testing.T) {
	const (
		team   = "team TIER team WINDOW 1mo ANCHOR " + billingDate + " BUCKET m OVERAGE 500;"
		anyone = "anyone WINDOW 1mo ANCHOR " + billingDate + " BUCKET m LIMIT 100;"
		pro    = "pro TIER pro WINDOW 1mo ANCHOR " + billingDate + " BUCKET m OVERAGE 500"
		plans  = anyone + team + pro
	)
	for name, use := range map[string]func(o *owner){
		"one request": func(o *owner) { o.charge(1200) },
		"after the other plan": func(o *owner) {
			o.sendsTier = "team"
			o.charge(600)
			o.sendsTier = "pro"
			o.charge(600)
		},
		"after the last window": func(o *owner) {
			o.now -= 31 * day
			o.charge(1)
			o.now += 31 * day
			o.charge(1200)
		},
		"a fallback": func(o *owner) { o.must(o.Accounts.Add(home, o.unpaid(1200), o.now)) },
		"a handover": func(o *owner) {
			o.charge(1200)
			o.load(o.copy())
		},
		"a returning copy": func(o *owner) {
			o.charge(1200)
			o.mergeAll(o.failOver(nil))
		},
		"a backup": func(o *owner) {
			o.charge(1200)
			backup := o.backUp()
			o.load(nil)
			o.restoreAll(backup, state.RestoreOptions{})
		},
		"a mistake": func(o *owner) {
			o.charge(1200)
			o.undo(o.apply("pro TIER pro WINDOW 1h BUCKET other"))
		},
		"a sender that knows the policy first": func(o *owner) {
			o.apply(anyone + strings.TrimSuffix(team, ";"))
			lagging := o.view
			o.apply(plans)
			ahead := o.view
			o.view = lagging
			o.decideBy(ahead, take(600))
			o.decideBy(ahead, take(600))
			o.bill()
			o.view = ahead
		},
	} {
		t.Run(name, func(t *testing.T) {
			o := newOwner(t, plans)
			o.record("", "")
			o.follow()
			o.sendsTier = "pro"
			use(o)
			o.wait(second)
			o.apply(plans + " LIMIT 5000")
			o.follow()
			o.passDate()
			const want = "pro: 1200 of 5000, 0 over, overage 500"
			if w := o.bill().Ended[0]; describeBill(w.Terms, w.Used) != want {
				t.Errorf("got %q, want %q", describeBill(w.Terms, w.Used), want)
			}
		})
	}
}

// The buckets follow their plans only now and then, so changes from both sides of the billing date can reach them at once.
func TestChangeInTheLastMomentIsBilled(t *testing.T) {
	lastChanges := map[string]struct {
		make func(o *owner, mistake uint64)
		want string
	}{
		"an upgrade":     {func(o *owner, _ uint64) { o.record("scale", billingDate) }, "scale: 1200 of 5000, 0 over, overage 9999"},
		"a downgrade":    {func(o *owner, _ uint64) { o.record("free", billingDate) }, "free: 1200 of 100, 100 over, overage 500"},
		"a higher limit": {func(o *owner, _ uint64) { o.apply(threePlans + " LIMIT 1150") }, "pro: 1200 of 1150, 50 over, overage 500"},
		"a grant":        {func(o *owner, _ uint64) { o.setGrant("c", 30) }, "pro: 1200 of 1130, 70 over, overage 500"},
		"an undo":        {func(o *owner, mistake uint64) { o.undo(mistake) }, "pro: 1200 of 1000, 200 over, overage 500"},
	}
	afterwards := map[string]func(o *owner){
		"nothing":                func(*owner) {},
		"the end of the grants":  func(o *owner) { o.expireGrants(o.now) },
		"another client's grant": func(o *owner) { o.setGrant("other", 5) },
		"another plan":           func(o *owner) { o.record("pro", billingDate) },
		"another limit":          func(o *owner) { o.apply(threePlans + " LIMIT 9000") },
	}
	places := map[string]func(o *owner) (afterChanges func()){
		"idle":    func(*owner) func() { return func() {} },
		"charged": func(o *owner) func() { return func() { o.charge(7) } },
		"read":    func(o *owner) func() { return func() { o.bill() } },
		"awaited": func(o *owner) func() {
			failed := o.failOver(nil)
			return func() {
				o.follow()
				o.mergeAll(failed)
			}
		},
	}
	for name, last := range lastChanges {
		for after, change := range afterwards {
			for place, begin := range places {
				t.Run(fmt.Sprint(name, ", then ", after, ", ", place), func(t *testing.T) {
					o := newOwner(t, threePlans)
					o.charge(1200)
					o.now = january(20) - minute
					mistake := o.apply(threePlans + " LIMIT 1100")
					o.follow()
					afterChanges := begin(o)
					o.now = january(20) - 1
					last.make(o, mistake)
					o.now++
					change(o)
					afterChanges()
					o.follow()
					if w := o.bill().Ended[0]; describeBill(w.Terms, w.Used) != last.want {
						t.Errorf("got %q, want %q", describeBill(w.Terms, w.Used), last.want)
					}
				})
			}
		}
	}
}

// runBill runs a sequence of events, and compares the bill with the three rules. A copy that is still awaited at the
// billing date returns after it.
func runBill(o *owner, start *policy.View, sequence []string) {
	o.Gaps.Set(home, nil, o.now)
	o.load(nil)
	o.now, o.view, o.before = january(11), start, o.before[:2]
	o.follow()
	var used, covered, granted int64
	var awaited []state.Record
	included := int64(1000)
	for i, event := range append([]string{"use"}, sequence...) {
		switch event {
		case "use": // the end of a request is never denied
			o.decideBy(o.view, limit.Request{ID: uint64(i + 1), Cost: 700, End: true})
			used += 700
		case "grant":
			granted = 150 - granted
			o.grant(granted)
		case "takeover":
			awaited = o.failOver(nil)
		case "return":
			o.mergeAll(awaited)
		default:
			o.plan(event)
			covered, included = min(used, max(covered, included)), o.view.Get(event).Limit
		}
	}
	o.passDate()
	o.mergeAll(awaited)
	w := o.bill().Ended[0]
	if want := max(used-max(covered, included)-granted, 0); w.Used != used || w.Terms.Over(used) != want {
		o.t.Errorf("%s: got %s, want %d over", strings.Join(sequence, " "), describeBill(w.Terms, w.Used), want)
	}
}

func TestEveryShortSequenceIsBilledByTheRules(t *testing.T) { inTwoSizes(t, 3, 5, billEverySequence) }

func billEverySequence(t *testing.T, length int) {
	t.Helper()
	o := newOwner(t, threePlans)
	start := o.view
	var extend func(sequence []string)
	extend = func(sequence []string) {
		if runBill(o, start, sequence); len(sequence) == length {
			return
		}
		fault := "takeover"
		if slices.Contains(sequence, fault) {
			fault = "return"
		}
		for _, event := range []string{"use", "grant", "free", "pro", "scale", fault} {
			extend(append(sequence, event))
		}
	}
	extend(nil)
}

// Once a grant has ended, nothing but a late copy tells of it.
func TestEndedGrantCountsOnce(t *testing.T) {
	for _, namesNoPolicy := range []bool{false, true} {
		o := newOwner(t, threePlans)
		o.namesNoPolicy = namesNoPolicy
		o.charge(1200)
		o.grant(50)
		late := o.unpaid(7)
		o.passDate()
		o.must(o.Accounts.Add(home, late, o.now))
		if w := o.bill().Ended[0]; w.Terms.Over(w.Used) != 157 {
			t.Errorf("got %+v, want 157 units over", w)
		}
	}
}

// Until the owner knows a grant, it must not take the units that were charged with it for those of a higher plan.
func TestGrantThatTheOwnerLearnsLateCountsOnce(t *testing.T) {
	for name, arrive := range map[string]func(o, sender *owner){
		"a request": func(o, sender *owner) {
			o.charge(1200)
			o.decideBy(sender.view, take(7))
		},
		"the first requests": func(o, sender *owner) {
			o.decideBy(sender.view, take(1200))
			o.decideBy(sender.view, take(7))
		},
		"a fallback": func(o, sender *owner) {
			o.charge(1200)
			o.must(o.Accounts.Add(home, sender.unpaid(7), o.now))
		},
		"a handover": func(o, sender *owner) {
			sender.charge(1207)
			o.load(sender.copy())
			o.wait(second)
		},
	} {
		t.Run(name, func(t *testing.T) {
			o, sender := newOwner(t, threePlans), newOwner(t, threePlans)
			sender.grant(50)
			o.now = sender.now
			arrive(o, sender)
			o.grant(50)
			if terms := o.bill().Current; terms.Over(1207) != 157 {
				t.Errorf("got %+v, want 157 units over", terms)
			}
		})
	}
}

func TestGrantOutlastsAWrongDate(t *testing.T) {
	o := newOwner(t, threePlans)
	o.grant(50)
	o.charge(1200)
	id := o.record("pro", soon)
	o.follow()
	o.charge(7)
	o.now += 10 * minute
	o.follow()
	o.undo(id)
	o.follow()
	if terms := o.bill().Current; terms.Over(1207) != 157 {
		t.Errorf("got %+v, want 157 units over", terms)
	}
}

func TestUndoCorrectsAWindowThatEndedDuringTheMistake(t *testing.T) {
	o := newOwner(t, threePlans)
	o.charge(1200)
	o.now = january(20) - minute
	id := o.plan("scale")
	o.passDate()
	o.undo(id)
	o.follow()
	o.expectPrevious(meteredUntilJanuary(1200))
}

func TestUndoOfAPolicyBringsNoLaterPlanToAnEndedWindow(t *testing.T) {
	o := newOwner(t, threePlans)
	o.charge(1200)
	o.now = january(20) - minute
	id := o.apply(threePlans + " ONERROR open")
	o.passDate()
	o.plan("free")
	o.undo(id)
	o.follow()
	o.expectPrevious(meteredUntilJanuary(1200))
}

func TestSettlementAfterTheBillingDate(t *testing.T) {
	for name, test := range map[string]struct {
		after             func(o *owner)
		current, previous int64
	}{
		"lower":  {func(o *owner) { o.end(50) }, 0, 950},
		"higher": {func(o *owner) { o.end(4100) }, 100, 4900},
		"after other requests, and repeated": {func(o *owner) {
			o.charge(7)
			o.load(o.copy())
			o.end(50)
			o.end(50)
		}, 7, 950},
		"renewed for half an hour": {func(o *owner) {
			for range 6 {
				o.reserve(4200)
				o.wait(5 * minute)
			}
			o.end(50)
		}, 0, 950},
		"while a copy is awaited": {func(o *owner) {
			failed := o.failOver(o.copy())
			o.end(50)
			o.mergeAll(failed)
		}, 0, 950},
		"of a later request that was refunded": {func(o *owner) {
			o.decideBy(o.view, limit.Request{ID: 2, Cost: 300})
			_, _, _, err := o.RefundPolicy(home, o.ask().Key, 300, o.now)
			o.must(err)
			o.decideBy(o.view, limit.Request{ID: 2, End: true})
		}, 0, 4900},
	} {
		t.Run(name, func(t *testing.T) {
			o := newOwner(t, month+" LIMIT 9000")
			o.now = january(20) - minute
			o.charge(900)
			o.reserve(4000)
			sent := o.changes()
			o.wait(2 * minute)
			test.after(o)
			o.expectBoth(test.current, test.previous)
			o.load(append(sent, o.changes()...)) // the replica takes over
			o.expectBoth(test.current, test.previous)
		})
	}
}

func TestMonthStaysReadableForAWeek(t *testing.T) {
	const hour = 60 * minute
	for name, test := range map[string]struct {
		change func(o *owner)
		end    int64
	}{
		"a zone":         {func(o *owner) { o.apply(metered + " ZONE America/New_York") }, january(20)},
		"a later anchor": {func(o *owner) { o.record("pro", "2026-01-20T21:00") }, january(20)},
		"days":           {func(o *owner) { o.apply("p WINDOW 1d OVERAGE 500") }, january(10) + 12*hour},
	} {
		for _, units := range []int64{0, 7} {
			t.Run(fmt.Sprint(name, units), func(t *testing.T) {
				o := newOwner(t, metered)
				o.charge(1200)
				o.wait(second)
				test.change(o)
				for o.wait(test.end + hour - o.now); o.now < test.end+7*day; o.wait(11 * hour) {
					o.charge(units)
					backup := o.backUp()
					o.load(nil)
					o.restoreAll(backup, state.RestoreOptions{})
					ended, listed := o.bill().Ended, 0
					o.ScanPrevious(home, 0, o.ask().Key, o.now, func([]byte, limit.Spec) { listed++ })
					isMonth := func(w account.Window) bool { return w.End == test.end && w.Terms.Over(w.Used) == 200 }
					if !slices.ContainsFunc(ended, isMonth) || listed != 1 || units > 0 && o.now > test.end+day && len(ended) != 2 {
						t.Fatalf("after %d hours, got %+v, listed %d times", (o.now-test.end)/hour, ended, listed)
					}
				}
			})
		}
	}
}
