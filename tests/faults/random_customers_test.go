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
		first.Do(r.t, p.command(p.words))
		for i := range map[bool]int{false: customersPerPlan, true: busyPerPlan}[p.busy] {
			a := &account{name: fmt.Sprintf("%d-%s-%d", i, p.name, seed), plan: p, date: never(), stranger: p.busy && i%2 == 1}
			anchor := ""
			if p.words == monthly && !a.stranger && i%4 == 0 {
				a.date = o.secondsAhead(3, 25)
				anchor = anchorAt(a.date)
			}
			switch {
			case p.byKey:
				records += fmt.Sprintf("%d-holder,%s,,%s\n", i/2, p.name, a.countByKey())
			case !a.stranger:
				records += fmt.Sprintf("%s,%s,%s,\n", a.name, p.name, anchor)
			}
			if r.ledger.accounts = append(r.ledger.accounts, a); !p.busy {
				o.customers = append(o.customers, a)
			}
		}
	}
	if q, output := o.importRecords(first, records); q.outcome != executed {
		r.t.Fatal(output)
	}
	if q, output := o.subcommand(first, "policies apply", "--keep", servertest.WriteFile(r.t, "prices.yaml", priceList())); q.outcome != executed {
		r.t.Fatal(output)
	}
	first.Do(r.t, (&plan{name: spareTier}).command(monthly))
	first.Do(r.t, "RL.POLICY.SET visitors ATTR kind visitor LIMIT 5 WINDOW 1d ONERROR closed")
	harness.WaitPolicy(r.t, o.entrances, "visitors")
	o.addKeys()
	r.ask(first, r.ledger.accounts, func(a *account) (string, *entry) { return chargeOf(a, 1000+o.random.IntN(1000)) })
	return o
}

// secondsAhead returns a whole second that is between least and most seconds away.
func (o *office) secondsAhead(least, most int) time.Time {
	return time.Now().Truncate(time.Second).Add(time.Duration(least+1+o.random.IntN(most-least)) * time.Second)
}

func anchorAt(t time.Time) string { return t.UTC().Format("2006-01-02T15:04:05") }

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
		return fmt.Sprintf("RL.CHECK %s %s ID %s END", a.name, costWords(e.units), e.reservation.id), e
	})
}

// refund spares reservations, because it may return their units.
func (o *office) refund() bool {
	return o.ask(o.entrance(true), o.some(30, func(a *account) bool { return o.reserved[a] == nil }), func(a *account) (string, *entry) {
		e := &entry{action: refund, units: o.cost()}
		return fmt.Sprintf("RL.REFUND %s %d POLICY %s", a.name, e.units, a.policy()), e
	})
}

func (o *office) reset() bool {
	return o.ask(o.entrance(false), o.some(15, anyone), func(a *account) (string, *entry) {
		delete(o.reserved, a)
		return fmt.Sprintf("RL.RESET %s POLICY %s", a.name, a.policy()), &entry{action: reset}
	})
}

// resetByCommand prefers a customer whose count a mistake hides.
func (o *office) resetByCommand() bool {
	chosen := append(o.some(1, func(a *account) bool { return a.openMistake() != nil }), o.some(1, anyone)...)
	if len(chosen) == 0 {
		return false
	}
	a := chosen[0]
	delete(o.reserved, a)
	q, _ := o.subcommand(o.entrance(false), "reset", a.name, "--policy", a.policy())
	o.ledger.enter(a, &entry{request: q, action: reset})
	return q.outcome == executed
}

// grant spares customers with wrong windows, with which a grant would end.
func (o *office) grant() bool {
	chosen := o.some(3, func(a *account) bool { return a.openMistake() == nil || a.openMistake().moves })
	defer func() { <-time.After(spreadsWithin) }()
	return o.ask(o.entrance(false), chosen, func(a *account) (string, *entry) {
		e := &entry{action: grant, units: o.cost()}
		return fmt.Sprintf("RL.GRANT %s %d POLICY %s", a.name, e.units, a.policy()), e
	})
}

// setBillingDates gives some customers their first billing date, which passes soon.
func (o *office) setBillingDates() bool {
	chosen := o.some(10, func(a *account) bool { return a.date.Equal(never()) && a.openMistake() == nil })
	date := o.secondsAhead(1, 4)
	q, _ := o.importRecords(o.entrance(false), column("anchor", chosen, anchorAt(date)))
	if q.outcome != refused {
		for _, a := range chosen {
			a.date, a.dateSetBy = date, &q
		}
	}
	return q.outcome == executed
}

// column returns a file that gives all accounts one value.
func column(name string, accounts []*account, value string) string {
	file := "client," + name + "\n"
	for _, a := range accounts {
		file += a.name + "," + value + "\n"
	}
	return file
}

// readAll notes what RL.USAGE shows of every account. No counts may be awaited.
func (o *office) readAll(n *harness.Node) {
	c := harness.Dial(o.t, clientAddr(n), nil)
	for _, a := range o.ledger.accounts {
		<-time.After(time.Microsecond)
		if a.isOfKey() {
			a.readings = append(a.readings, o.readKey(c, a))
			continue
		}
		begun := time.Now()
		reply := c.Do(o.t, "RL.USAGE "+a.sender()+" PREVIOUS")
		current, previous, found := strings.Cut(reply, " previous ")
		if !found {
			o.t.Fatalf("RL.USAGE %s: %s", a.name, reply)
		}
		o.expectOver(a, current)
		o.expectOver(a, previous)
		at, by := period{begun, time.Now()}, "RL.USAGE"
		a.readings = append(a.readings,
			&reading{period: at, by: by, units: int(harness.NumberAfter(current, " used :"))},
			&reading{period: at, by: by, units: int(harness.NumberAfter(current, " limit :")) - a.plan.limit(), granted: true},
			&reading{period: at, by: by, units: int(harness.NumberAfter(previous, " used :")), previous: true})
	}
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
		switch {
		case e.outcome == executed && e.action == refund:
			e.refunded = int(harness.NumberAfter(replies[i], "[:"))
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
