package faults_test

import (
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"net"
	"slices"
	"strings"
	"time"

	"github.com/rlserver/rlserver/internal/testing/servertest"
	"github.com/rlserver/rlserver/tests/harness"
)

// office acts for the customers and their operator, one operation after another, while the faults go on.
type office struct {
	*randomRun

	random    *rand.Rand      // its own, so that the faults do not depend on its pace
	entrances []*harness.Node // the first members, and the gateway last
	plans     []*plan
	customers []*account // those that are not busy
	keys      []*account // the limits of RL.ALLOW keys

	reserved map[*account]*entry
	open     []*mistake // not undone yet
	backups  []*savedBackup
	serial   int // makes names unique

	reservations int // how many it has asked for
}

// openOffice sets the plans and the records, and lets every client use some units.
func openOffice(r *randomRun, seed uint64) *office {
	o := &office{
		randomRun: r, random: rand.New(rand.NewPCG(seed, 2)),
		entrances: r.processes(), plans: allPlans(), reserved: map[*account]*entry{},
	}
	first := r.Nodes[0]
	records := "client,tier,anchor,api_key_hash\n"
	for _, p := range o.plans {
		first.Do(r.t, p.command())
		p.stored = o.storedPolicy(first, p)
		for i := range map[bool]int{false: customersPerPlan, true: busyPerPlan}[p.busy] {
			a := o.addAccount(p, i)
			anchor := ""
			if a.date.Before(never()) {
				anchor = anchorAt(a.date)
			}
			switch {
			case p.byKey:
				records += fmt.Sprintf("%d-holder,%s,,%s\n", i/2, p.name, a.countByKey())
			case !a.stranger:
				records += fmt.Sprintf("%s,%s,%s,\n", a.name, p.name, anchor)
			}
		}
	}
	if q, output := o.importRecords(first, records); q.outcome != executed {
		r.t.Fatal(output)
	}
	if q, output := o.subcommand(first, "policies apply", "--keep", servertest.WriteFile(r.t, "prices.yaml", priceList())); q.outcome != executed {
		r.t.Fatal(output)
	}
	first.Do(r.t, (&plan{name: spareTier, words: monthly}).command())
	first.Do(r.t, "RL.POLICY.SET visitors ATTR kind visitor LIMIT 5 WINDOW 1d ONERROR closed")
	harness.WaitPolicy(r.t, o.entrances, "visitors")
	o.addKeys()
	r.ask(first, r.ledger.accounts, func(a *account) (string, *entry) { return chargeOf(a, 1000+o.random.IntN(1000)) })
	if switchesDates(seed) {
		o.changeBillingDates()
	}
	return o
}

// addAccount adds the plan's client number i to the ledger. Two in five customers have no record yet, and neither has every
// second busy client. Most of the others have a billing date that passes during the run.
func (o *office) addAccount(p *plan, i int) *account {
	a := &account{name: fmt.Sprintf("%d-%s-%d", i, p.name, o.seed), plan: p, date: never(), stranger: i%2 == 1}
	if !p.busy {
		a.stranger = i%5 == 1 || i%5 == 3
		o.customers = append(o.customers, a)
	}
	if p.words == monthly && !a.stranger && i%5 != 2 {
		a.date = o.secondsAhead(3, 25)
		if switchesDates(o.seed) {
			a.date, a.switches = a.date.Add(tooLateForADate), i%5 == 4
		}
	}
	o.ledger.accounts = append(o.ledger.accounts, a)
	return a
}

// operations returns what the office can do. Each reports whether the cluster has accepted it.
func (o *office) operations() []eventKind {
	return []eventKind{
		{"use", 8, o.use},
		{"retry", 5, o.retry},
		{"reserve", 3, o.reserve},
		{"settle", 3, o.settle},
		{"refund", 3, o.refund},
		{"reset", 3, o.reset},
		{"rlserver reset", 1, o.resetByCommand},
		{"refund to keys", 1, o.refundKeys},
		{"reset of a key", 3, o.resetKey},
		{"grant", 2, o.grant},
		{"billing date", 2, o.setBillingDates},
		{"backup", 1, o.backup},
		{"restore", 2, o.restore},
		{"usage", 1, func() bool { return o.listUsage(false) }},
		{"usage --previous", 1, func() bool { return o.listUsage(true) }},
		{"RL.USAGE", 2, o.readSome},
		{"other windows are refused", 1, o.tryOtherWindows},
		{"mistake", 3, o.makeMistake},
		{"undo", 3, o.undoOne},
	}
}

// work draws operations in the background until the traffic stops. What one of them draws does not change the next.
func (o *office) work() {
	draws := o.random
	var cards []eventKind
	o.traffic.every(time.Millisecond, func() {
		if len(cards) == 0 {
			cards = deck(draws, o.operations())
		}
		o.random = rand.New(rand.NewPCG(draws.Uint64(), 3))
		<-time.After(time.Duration(o.random.Int64N(int64(time.Second / 2))))
		o.do(cards[0])
		cards = cards[1:]
	})
}

// entrance returns a node that listens, if there is one. A gateway changes nothing but counts.
func (o *office) entrance(orGateway bool) *harness.Node {
	all := o.entrances
	if !orGateway {
		all = all[:len(all)-1]
	}
	all = shuffled(o.random, all)
	return all[max(slices.IndexFunc(all, func(n *harness.Node) bool { return statusOf(o.t, n) != nil }), 0)]
}

// some returns up to count customers that are suitable, and whose policy is known.
func (o *office) some(count int, suitable func(*account) bool) []*account {
	all := slices.DeleteFunc(shuffled(o.random, o.customers), func(a *account) bool { return a.policy() == "" || !suitable(a) })
	return all[:min(count, len(all))]
}

func anyone(*account) bool { return true }

// cost returns units that are many times those of a busy client's request.
func (o *office) cost() int { return lowestPrice + o.random.IntN(highestPrice-lowestPrice+1) }

func chargeOf(a *account, units int) (string, *entry) {
	if a.isOfKey() {
		return a.allow(units), &entry{action: charge, units: units}
	}
	return fmt.Sprintf("RL.CHECK %s %s", a.sender(), costWords(units)), &entry{action: charge, units: units}
}

func (o *office) use() bool {
	return o.ask(o.entrance(true), o.customers, func(a *account) (string, *entry) { return chargeOf(a, o.cost()) })
}

func (o *office) reserve() bool {
	free := o.some(40, func(a *account) bool { return !a.plan.open && o.reserved[a] == nil })
	defer maps.DeleteFunc(o.reserved, func(_ *account, e *entry) bool { return e.outcome != executed })
	return o.ask(o.entrance(true), free, func(a *account) (string, *entry) {
		command, e := chargeOf(a, o.cost())
		o.reservations++
		o.reserved[a], e.id = e, fmt.Sprint("request-", o.reservations)
		return fmt.Sprint(command, " ID ", e.id), e
	})
}

// settle ends reservations, and first makes some if there are none.
func (o *office) settle() bool {
	if len(o.reserved) == 0 {
		o.reserve()
		<-time.After(time.Millisecond)
	}
	due := o.some(40, func(a *account) bool { return o.reserved[a] != nil })
	return o.ask(o.entrance(true), due, func(a *account) (string, *entry) {
		e := &entry{action: settlement, units: o.cost(), reservation: o.reserved[a]}
		delete(o.reserved, a)
		return fmt.Sprintf("RL.CHECK %s %s ID %s END", a.sender(), costWords(e.units), e.reservation.id), e
	})
}

// refund spares reservations, because it may return their units.
func (o *office) refund() bool {
	n := o.entrance(true)
	return o.ask(n, o.someAt(n, 30, func(a *account) bool { return o.reserved[a] == nil }), func(a *account) (string, *entry) {
		policy, bucket := o.drawPolicy(a)
		e := &entry{action: refund, units: o.cost(), bucket: bucket}
		return fmt.Sprintf("RL.REFUND %s %d POLICY %s", a.name, e.units, policy), e
	})
}

func (o *office) reset() bool {
	n := o.entrance(false)
	return o.ask(n, o.someAt(n, 15, anyone), func(a *account) (string, *entry) {
		delete(o.reserved, a)
		policy, bucket := o.drawPolicy(a)
		return fmt.Sprintf("RL.RESET %s POLICY %s", a.name, policy), &entry{action: reset, bucket: bucket}
	})
}

// resetByCommand prefers a customer with a mistake.
func (o *office) resetByCommand() bool {
	n := o.entrance(false)
	chosen := append(o.someAt(n, 1, func(a *account) bool { return a.openMistake() != nil }), o.someAt(n, 1, anyone)...)
	if len(chosen) == 0 {
		return false
	}
	a := chosen[0]
	delete(o.reserved, a)
	policy, bucket := o.drawPolicy(a)
	q, _ := o.subcommand(n, "reset", a.name, "--policy", policy)
	o.ledger.enter(a, &entry{request: q, action: reset, bucket: bucket})
	return q.outcome == executed
}

func (o *office) grant() bool {
	n := o.entrance(false)
	defer func() { <-time.After(spreadsWithin) }()
	return o.ask(n, o.someAt(n, 3, anyone), func(a *account) (string, *entry) {
		policy, bucket := o.drawPolicy(a)
		e := &entry{action: grant, units: o.cost(), bucket: bucket}
		return fmt.Sprintf("RL.GRANT %s %d POLICY %s", a.name, e.units, policy), e
	})
}

// column returns a file that gives all accounts one value.
func column(name string, accounts []*account, value string) string {
	file := "client," + name + "\n"
	for _, a := range accounts {
		file += a.name + "," + value + "\n"
	}
	return file
}

// ask sends a pipeline with one command for each account, and enters the outcomes. It reports whether one was executed.
func (r *randomRun) ask(n *harness.Node, accounts []*account, prepare func(*account) (string, *entry)) (accepted bool) {
	var commands []string
	var entries []*entry
	for _, a := range accounts {
		command, e := prepare(a)
		commands, entries = append(commands, command), append(entries, e)
	}
	sent := time.Now()
	replies, err := exchange(r.t, n, commands...)
	for i, e := range entries {
		e.request = request{period{sent, time.Now()}, n.Name, outcomeOf(replies[min(i, len(replies)):], err)}
		if e.bucket == "" && e.outcome != refused && e.outcome != unanswered {
			e.bucket = accounts[i].plan.bucketIn(replies[i])
		}
		switch {
		case e.outcome == executed && e.action == charge && accounts[i].isOfKey():
			e.outcome = outcomeOfAllow(replies[i])
		case e.outcome == executed && e.atDoor && strings.HasPrefix(replies[i], fmt.Sprintf("[:0 :%d ", doorLimit)):
			e.outcome = turnedAway
		case e.outcome == executed && e.action == charge && !strings.HasPrefix(replies[i], "[:1 "):
			r.t.Errorf("%s: %s: %s, although its limit is far away", n.Name, commands[i], replies[i])
		}
		r.ledger.enter(accounts[i], e)
		accepted = accepted || e.outcome == executed
	}
	return accepted
}

// outcomeOf judges the first of the replies of exchange.
func outcomeOf(replies []string, err error) outcome {
	if failed, ok := errors.AsType[*net.OpError](err); ok && failed.Op == "dial" {
		return refused
	}
	if len(replies) == 0 {
		return unanswered
	}
	switch reply := replies[0]; {
	case strings.Contains(reply, "outcome unknown"):
		return unanswered
	case strings.HasPrefix(reply, "-"):
		return refused
	case strings.Count(reply, " ") < 9 || !strings.HasSuffix(reply, " :2]"): // only a decision has a source
		return executed
	case strings.HasPrefix(reply, "[:1 "):
		return fellBack
	}
	return shutOut
}
