package faults_test

import (
	"fmt"
	"slices"
	"time"

	"github.com/rlserver/rlserver/tests/harness"
)

// tooLateForADate is the end of a window, in which a changed billing date waits for the next end.
const tooLateForADate = time.Minute

// switchesDates reports whether some billing dates are changed before the traffic of a seed begins. That takes an idle
// minute, which costs five nodes almost two seconds of CPU, so half of their seeds go without it.
func switchesDates(seed uint64) bool { return seed%4 != 2 }

// secondsAhead returns a whole second that is between least and most seconds away.
func (o *office) secondsAhead(least, most int) time.Time {
	return time.Now().Truncate(time.Second).Add(time.Duration(least+1+o.random.IntN(most-least)) * time.Second)
}

func anchorAt(t time.Time) string { return t.UTC().Format("2006-01-02T15:04:05") }

// changeBillingDates gives the accounts that switch their next billing date, and waits until their windows are about to end.
// Some new dates pass just before that end, and must have no effect yet.
func (o *office) changeBillingDates() {
	file := "client,anchor\n"
	for _, a := range o.ledger.accounts {
		if a.switches {
			next := a.date.Add(pick(o.random, []time.Duration{-2 * time.Second, 10 * 24 * time.Hour}))
			file += a.name + "," + anchorAt(next) + "\n"
		}
	}
	if q, output := o.importRecords(o.Nodes[0], file); q.outcome != executed {
		o.t.Fatal(output)
	}
	<-time.After(tooLateForADate)
}

// setBillingDates gives some customers their first record, with a billing date that passes soon.
func (o *office) setBillingDates() bool {
	chosen := o.some(8, func(a *account) bool { return a.stranger && a.dateSetBy == nil })
	date := o.secondsAhead(1, 4)
	o.serial++
	file := fmt.Sprintf("client,tier,anchor\nidle-%d,,%s\n", o.serial, anchorAt(date)) // all others may have a record
	for _, a := range chosen {
		file += a.name + "," + a.plan.name + "," + anchorAt(date) + "\n"
	}
	q, _ := o.importRecords(o.entrance(false), file)
	if q.outcome != refused {
		for _, a := range chosen {
			a.date, a.dateSetBy = date, &q
		}
	}
	return q.outcome == executed
}

// hasRecord reports whether the account certainly has one by now.
func (a *account) hasRecord() bool {
	return !a.stranger || a.dateSetBy != nil && a.dateSetBy.outcome == executed
}

// importWrongDate sets a billing date that would pass at once. It replaces a date that is still waiting, and so applies
// from the same time on. An account is spared if the wrong date would then give it a third window.
func (o *office) importWrongDate(n *harness.Node, accounts []*account) *mistake {
	date := o.secondsAhead(0, 2)
	accounts = slices.DeleteFunc(accounts, func(a *account) bool { return a.switches && instant(a.date).overlaps(period{time.Now(), date}) })
	o.serial++ // with another year, the import changes every record
	return o.importWrongly(n, accounts, "anchor", anchorAt(date.AddDate(-o.serial, 0, 0)))
}
