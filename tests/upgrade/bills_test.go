package upgrade_test

import (
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"strings"
	"testing"
	"time"
)

const planClients = 3 // of each plan, so that the buckets spread over the nodes

// billed is a window in the reply of RL.USAGE.
type billed struct{ Limit, Used, Over, Overage int64 }

// plan is a yearly quota with COST price, from which a report takes 50 units. Its words change on the billing
// date, so only the buckets still know the limit and the overage of the bill.
type plan struct {
	name    string
	words   [2]string // before and after the billing date
	reports [2]int    // that each client orders before and after that date

	bill, current billed
	next          billed // the current window after one more report
	free, report  string // the replies to a peek at each price
}

func planTable() []plan {
	return []plan{
		{
			name: "capped", words: [2]string{"LIMIT 100 OVERAGE 500", "LIMIT 120 OVERAGE 90"}, reports: [2]int{5, 3},
			bill: billed{100, 250, 150, 500}, current: billed{120, 150, 30, 90}, next: billed{120, 200, 80, 90},
			free: "1 210 60", report: "1 210 10",
		},
		{
			name: "unlimited", words: [2]string{"LIMIT 60 OVERAGE unlimited", "LIMIT 70 OVERAGE unlimited"}, reports: [2]int{4, 2},
			bill: billed{60, 200, 140, -1}, current: billed{70, 100, 30, -1}, next: billed{70, 150, 80, -1},
			free: "1 1000000000000 999999999900", report: "1 1000000000000 999999999850",
		},
		{
			name: "idle", words: [2]string{"LIMIT 40 OVERAGE 300", "LIMIT 80"}, reports: [2]int{3, 0},
			bill: billed{40, 150, 110, 300}, current: billed{80, 0, 0, 0}, next: billed{80, 50, 0, 0},
			free: "1 80 80", report: "1 80 30",
		},
	}
}

// bills is what a test has stored with feature level 8: prices, overages, bills and buckets of API keys. It is a part
// of quotas, so that both wait for one billing date. A release without that level has nil, which has no plans.
type bills struct {
	prefix string
	date   time.Time
}

// beginBills does all that precedes the billing date. All names start with prefix.
func beginBills(t *testing.T, bin binaries, members []*node, prefix string, date time.Time) *bills {
	t.Helper()
	if bin.level < 8 {
		return nil
	}
	b := &bills{prefix: prefix + "-plan", date: date}
	tiers := " TIER @-capped TIER @-unlimited TIER @-idle"
	b.send(t, members[0], "RL.POLICY.SET @-report PRICE 50 ENDPOINT /priced/report"+tiers)
	b.send(t, members[0], "RL.POLICY.SET @-free PRICE 0 ENDPOINT /priced/free"+tiers)
	b.send(t, members[0], "RL.POLICY.SET @-keys PER api_key ENDPOINT /keyed LIMIT 100 WINDOW "+window+tiers)
	b.order(t, members, 0)
	return b
}

// finish does all that follows the billing date, and uses two API keys of each client.
func (b *bills) finish(t *testing.T, members []*node) {
	t.Helper()
	if b == nil {
		return
	}
	b.each(func(_ plan, client, tier string) {
		b.send(t, members[0], fmt.Sprintf("RL.CLIENT.SET %[1]s TIER %[2]s APIKEY first-%[1]s APIKEY second-%[1]s", client, tier))
	})
	b.order(t, members, 1)
	owner := owners(t, members)
	b.each(func(_ plan, client, _ string) {
		for key, units := range map[string]int{"first-" + client: 7, "second-" + client: 31} {
			hash := fmt.Sprintf("sha256:%x", sha256.Sum256([]byte(key)))
			spend(t, owner(hash), units, "RL.CHECK", "visitor", "APIKEY", key, "ENDPOINT", "/keyed")
		}
	})
}

// order sets the plans and orders the reports of a period, which is 0 before the billing date and 1 after it.
func (b *bills) order(t *testing.T, members []*node, period int) {
	t.Helper()
	const set = "RL.POLICY.SET @-%[1]s TIER @-%[1]s ENDPOINT /priced/* COST price ALGO fixed-window WINDOW 1y ANCHOR %[2]s %[3]s"
	for _, p := range planTable() {
		b.send(t, members[0], fmt.Sprintf(set, p.name, b.date.UTC().Format(anchorLayout), p.words[period]))
	}
	awaitApplied(t, members)
	owner := owners(t, members)
	b.each(func(p plan, client, tier string) {
		for range p.reports[period] {
			b.send(t, owner(client), "RL.CHECK "+client+" TIER "+tier+" ENDPOINT /priced/report")
		}
	})
}

// send sends a command in which @ stands for the prefix. As in spend, a charge must go to the bucket's owner.
func (b *bills) send(t *testing.T, n *node, command string) {
	t.Helper()
	n.retry(t, strings.Fields(strings.ReplaceAll(command, "@", b.prefix))...)
}

func (b *bills) each(visit func(p plan, client, tier string)) {
	if b == nil {
		return
	}
	for _, p := range planTable() {
		tier := b.prefix + "-" + p.name
		for i := range planClients {
			visit(p, fmt.Sprint(tier, "-", i), tier)
		}
	}
}

// check checks every client's windows, prices and API keys through n, and charges nothing.
func (b *bills) check(t *testing.T, n *node) {
	t.Helper()
	b.each(func(p plan, client, _ string) {
		b.checkWindows(t, n, client, p.bill, p.current)
		for _, e := range []exchange{
			{"RL.CHECK " + client + " ENDPOINT /priced/free PEEK", p.free},
			{"RL.CHECK " + client + " ENDPOINT /priced/report PEEK", p.report},
			{"RL.CHECK visitor ENDPOINT /keyed COST 0 APIKEY first-" + client, "1 100 93"},
			{"RL.CHECK visitor ENDPOINT /keyed COST 0 APIKEY second-" + client, "1 100 69"},
		} {
			e.check(t, n)
		}
	})
}

// checkNextReport checks that one more report adds its price to the current window, and leaves the bill as it is.
// It must follow the last call of check.
func (b *bills) checkNextReport(t *testing.T, members []*node) {
	t.Helper()
	owner := owners(t, members)
	b.each(func(p plan, client, _ string) {
		b.send(t, owner(client), "RL.CHECK "+client+" ENDPOINT /priced/report")
		b.checkWindows(t, owner(client), client, p.bill, p.next)
	})
}

func (b *bills) checkWindows(t *testing.T, n *node, client string, bill, current billed) {
	t.Helper()
	reply, err := n.retry(t, "RL.USAGE", client, "ENDPOINT", "/priced/report", "PREVIOUS").ToAny()
	must(t, err)
	text, err := json.Marshal(reply)
	must(t, err)
	var rows []struct {
		billed

		Previous struct {
			billed

			EndMS int64 `json:"end_ms"`
		}
	}
	must(t, json.Unmarshal(text, &rows))
	end := b.date.UnixMilli()
	if len(rows) != 1 || rows[0].billed != current || rows[0].Previous.billed != bill || rows[0].Previous.EndMS != end {
		t.Errorf("%s: the usage of %s is %s, want %+v after a bill of %+v until %d", n.name, client, text, current, bill, end)
	}
}
