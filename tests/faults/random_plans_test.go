package faults_test

import (
	"fmt"

	"github.com/rlserver/rlserver/client"
	"github.com/rlserver/rlserver/tests/harness"
)

// plan is a tier with one policy of the same name, whose buckets neither refill nor run out during a run.
type plan struct {
	name, words string

	busy    bool   // its clients ask all the time through every node, and do nothing else
	open    bool   // its fallback allows
	overage string // with it, the limit is so low that every client soon exceeds it
	metered bool   // its limit is 0, so all units are overage
	byKey   bool   // each account is one API key, and two of them have one record
	keyDays int    // if set, the plan is no policy, but a limit of RL.ALLOW with a window of that many days

	stored      string   // the policy as RL.POLICY.GET has first shown it, without its version
	lastMistake *mistake // the last wrong BUCKET that was confirmed
}

const (
	monthly   = "ALGO fixed-window WINDOW 1mo"
	planLimit = 50_000
	lowLimit  = 1500
	spareTier = "spare" // only a mistake puts customers there

	wrongOverage = 60_000 // comes with a wrong BUCKET, so that a decision tells which bucket it has charged

	customersPerPlan = 30
	busyPerPlan      = 6 // half of them are strangers

	lowestPrice, highestPrice = 10, 99
)

func allPlans() []*plan {
	return []*plan{
		{name: "basic", words: monthly},
		{name: "pro", words: monthly, overage: fmt.Sprint(planLimit)},
		{name: "lenient", words: monthly, open: true, overage: "unlimited"},
		{name: "metered", words: monthly, metered: true, overage: "unlimited"},
		{name: "month", words: monthly, busy: true},
		{name: "tokens", words: "ALGO token-bucket WINDOW 366d", busy: true},
		{name: "sliding", words: "ALGO sliding-window WINDOW 30d", busy: true},
		{name: "open", words: monthly, busy: true, open: true},
		{name: "keys", words: monthly + " PER api_key", busy: true, byKey: true},
	}
}

func (p *plan) limit() int {
	switch {
	case p.metered:
		return 0
	case p.overage != "":
		return lowLimit
	}
	return planLimit
}

// command returns the command that sets the plan's policy.
func (p *plan) command() string { return p.commandWith(p.words, p.overage) + " BUCKET " + p.name }

// commandWith is command with other words and another overage, and without BUCKET.
func (p *plan) commandWith(words, overage string) string {
	fallback := map[bool]string{false: "closed", true: "open"}[p.open]
	if overage != "" {
		words += " OVERAGE " + overage
	}
	return fmt.Sprintf("RL.POLICY.SET %s TIER %[1]s LIMIT %d COST price ONERROR %s %s", p.name, p.limit(), fallback, words)
}

// priceList returns a policy file in which the path /item/N costs N.
func priceList() string {
	file := "policies:\n"
	for units := lowestPrice; units <= highestPrice; units += 2 {
		file += fmt.Sprintf("- {name: price-%d, price: %[1]d, endpoint: /item/%[1]d}\n", units)
	}
	return file
}

// costWords returns the words with which a request costs units: the path of a price, if there is one.
func costWords(units int) string {
	if units >= lowestPrice && units <= highestPrice && (units-lowestPrice)%2 == 0 {
		return fmt.Sprintf("URI /Item/%d/", units)
	}
	return fmt.Sprint("COST ", units)
}

// countByKey makes the account that of an API key, and returns the key's hash. Its name then gives its slot.
func (a *account) countByKey() (hash string) {
	a.key, hash = a.name, client.KeyHash(a.name)
	a.name, a.stranger = "sha256:"+hash, false
	return hash
}

// sender returns the words by which a command selects the account.
func (a *account) sender() string {
	if a.key != "" {
		return "visitor APIKEY " + a.key
	}
	return a.name + " TIER " + a.plan.name
}

// keyIn returns the key that the account has in the bucket with a name, as policy/DESIGN.md describes it.
func (a *account) keyIn(bucket string) string {
	if a.isOfKey() {
		return fmt.Sprint(a.name, " ", a.plan.keyDays) // see nameInBackup
	}
	per := map[bool]string{false: "client", true: "api_key"}[a.key != ""]
	return fmt.Sprintf("%c%s\x01%c%s%c%s", len(bucket), bucket, len(per), per, len(a.name), a.name)
}

// expectOver checks that one window in a reply of RL.USAGE has all units beyond its limit as over.
func (o *office) expectOver(a *account, window string) {
	number := func(name string) int64 { return harness.NumberAfter(window, name+" :") }
	if a.plan.overage != "" && number(" over") != max(number(" used")-number("limit"), 0) {
		o.t.Errorf("%s has the wrong units over its limit: %s", a.name, window)
	}
}
