package faults_test

import (
	"fmt"
	"math/rand/v2"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/rlserver/rlserver/internal/testing/servertest"
	"github.com/rlserver/rlserver/state"
	"github.com/rlserver/rlserver/tests/harness"
)

// eventKind is something that a run draws. do reports whether the cluster has accepted it.
type eventKind struct {
	name   string
	weight int
	do     func() bool
}

// deck returns each kind as often as its weight says, in a random order.
func deck(random *rand.Rand, kinds []eventKind) (cards []eventKind) {
	for _, k := range kinds {
		cards = append(cards, slices.Repeat([]eventKind{k}, k.weight)...)
	}
	return shuffled(random, cards)
}

// faults returns the events that no cluster can refuse. Those that repair weigh more, so that the cluster has a
// majority for most of the time. No draw depends on what the cluster does.
func (r *randomRun) faults() []eventKind {
	fault := func(name string, weight int, cause func()) eventKind {
		return eventKind{name, weight, func() bool {
			cause()
			return true
		}}
	}
	return []eventKind{
		fault("cut a link", 1, r.cutLink),
		fault("isolate a node", 1, r.isolateNode),
		fault("partition", 1, r.partition),
		fault("delay the links", 1, r.delayLinks),
		fault("slow a node down", 1, r.sicken("is slow", delayed(slowLink))),
		fault("stall a node", 1, r.sicken("keeps stalling", stalling(300*time.Millisecond, time.Second))),
		fault("close a bus port", 1, r.sicken("has its bus port closed", firewalled)),
		fault("slow a disk down", 1, r.slowDisk),
		fault("let a disk hang", 1, r.hangDisk),
		fault("heal the links", 6, r.healLinks),
		fault("crash a node", 2, r.crashNode),
		fault("crash and restart a node", 2, r.bounceNode),
		fault("start a node with a wrong date", 1, r.startWithWrongDate),
		fault("crash two nodes", 4, r.crashTwo),
		fault("crash all nodes", 1, r.crashAll),
		fault("stop a node", 2, r.stopNode),
		fault("stop the gateway", 2, r.stopGateway),
		fault("restart the nodes", 5, r.restartAll),
		fault("add a node", 1, r.addNode),
	}
}

// commands returns the events that are drawn among the faults, but can be refused.
func (r *randomRun) commands() []eventKind {
	return []eventKind{
		{"flood", 2, r.flood},
		{"move slots", 1, r.moveSlots},
		{"drain a node", 1, r.drainNode},
		{"remove a node", 1, r.removeNode},
	}
}

// spoilLinks notes that the links between some nodes and the others are bad from now on.
func (r *randomRun) spoilLinks(some []*harness.Node, others ...*harness.Node) {
	bad := badLinks{period{time.Now(), never()}, namesOf(some), namesOf(others)}
	r.history.record(func() { r.history.badLinks = append(r.history.badLinks, bad) })
}

func namesOf(nodes []*harness.Node) (names []string) {
	for _, n := range nodes {
		names = append(names, n.Name)
	}
	return names
}

func (r *randomRun) cutLink() {
	from := pick(r.random, r.processes())
	to := pick(r.random, r.Others(from))
	r.note("cut the link from %s to %s", from.Name, to.Name)
	r.spoilLinks([]*harness.Node{from}, to)
	cut(r.t, to, from)
}

// isolateNode leaves the gateway connected, so that it may ask an outdated owner.
func (r *randomRun) isolateNode() {
	n := pick(r.random, r.Nodes)
	r.note("isolate %s", n.Name)
	r.spoilLinks([]*harness.Node{n}, r.Nodes...)
	r.isolate(r.t, n)
}

func (r *randomRun) partition() {
	all := shuffled(r.random, r.processes())
	r.note("cut %s and %s off from the others", all[0].Name, all[1].Name)
	r.spoilLinks(all[:2], all[2:]...)
	for _, n := range all[:2] {
		n.Isolate(r.t, all[2:]...)
	}
}

func (r *randomRun) delayLinks() {
	longest := pick(r.random, []time.Duration{10 * time.Millisecond, 100 * time.Millisecond, time.Second})
	r.note("delay each link by up to %s", longest)
	r.spoilLinks(r.Nodes, r.Nodes...)
	r.delayAll(r.t, func() time.Duration { return 1 + time.Duration(r.random.Int64N(int64(longest))) })
}

func (r *randomRun) healLinks() {
	r.note("heal all links")
	r.cure()
	r.heal(r.t)
	r.history.record(func() {
		for i, bad := range r.history.badLinks {
			r.history.badLinks[i].to = earlier(bad.to, time.Now())
		}
	})
}

func (r *randomRun) crashNode() { r.end(pick(r.random, r.Nodes), syscall.SIGKILL) }
func (r *randomRun) stopNode()  { r.end(pick(r.random, r.Nodes), syscall.SIGTERM) }

// bounceNode restarts a node before others take its slots over.
func (r *randomRun) bounceNode() {
	n := pick(r.random, r.Nodes)
	r.end(n, syscall.SIGKILL)
	r.restart(n)
}

// crashTwo lets two nodes of a whole cluster die at once. Three nodes lose their majority. Of five, the others
// take over, and some slots have no copy, so two voters are never chosen there.
func (r *randomRun) crashTwo() {
	r.healLinks()
	r.restartAll()
	r.awaitSurvey()
	all := shuffled(r.random, r.wanted())
	list, _ := r.send(all[0], "RL.NODE.LIST") // after an error, any two die
	second := slices.IndexFunc(all[1:], func(n *harness.Node) bool { return roleIn(list, n) == "nonvoter" })
	r.end(all[0], syscall.SIGKILL)
	r.end(all[1+max(second, 0)], syscall.SIGKILL)
	<-time.After(4*time.Second + time.Duration(r.random.Int64N(int64(3*time.Second))))
}

// roleIn returns the role of a node in a reply of RL.NODE.LIST, or "".
func roleIn(list string, n *harness.Node) string {
	if role := regexp.MustCompile(`name ` + n.Name + ` .*? role (\w+)`).FindStringSubmatch(list); role != nil {
		return role[1]
	}
	return ""
}

// awaitSurvey waits a few seconds at most until all slots are served and replicated.
func (r *randomRun) awaitSurvey() {
	begun := time.Now()
	for found := never(); found.Equal(never()) && time.Since(begun) < 5*time.Second; {
		<-time.After(surveyEvery)
		r.history.record(func() { found = r.history.completeAfter(begun) })
	}
}

// stopGateway often meets a takeover, during which the gateway has unpaid units. It is started again when it has ended.
func (r *randomRun) stopGateway() {
	if r.random.IntN(2) == 0 {
		r.crashNode()
		<-time.After(time.Second)
	}
	r.end(r.gateway, syscall.SIGTERM)
	r.restart(r.gateway)
	r.gateway.Addr, r.gateway.AdminAddr, r.gatewayStart = clientAddr(r.gateway), adminAddr(r.gateway), time.Now()
}

func (r *randomRun) crashAll() {
	for _, n := range r.Nodes {
		r.end(n, syscall.SIGKILL)
	}
	for _, i := range r.random.Perm(len(r.Nodes)) {
		<-time.After(time.Duration(r.random.Int64N(int64(time.Second))))
		r.restart(r.Nodes[i])
	}
}

// end sends a signal to a node, which must not have ended by itself.
func (r *randomRun) end(n *harness.Node, sig syscall.Signal) {
	if isClosed(n.Exited) && !r.down[n] && (!r.unwanted[n] || !strings.Contains(fmt.Sprint(n.Err), "was removed")) {
		r.t.Errorf("%s has ended by itself: %v", n.Name, n.Err)
	}
	r.note("%s is %s", n.Name, sig)
	now, exited := time.Now(), n.Exited
	r.history.record(func() {
		if n != r.gateway && !r.down[n] {
			r.history.absences = append(r.history.absences, stay{period{now, never()}, n.Name})
		}
		if sig == syscall.SIGKILL && !isClosed(exited) {
			r.history.crashes = append(r.history.crashes, stay{instant(now), n.Name})
		}
	})
	r.traffic.running.Go(func() {
		select {
		case <-exited:
		case <-time.After(drainTimeout - time.Millisecond):
			r.history.record(func() { r.history.longStops = append(r.history.longStops, stay{period{now, time.Now()}, n.Name}) })
		}
	})
	n.Signal(r.t, sig)
	r.down[n] = true
}

func isClosed(c <-chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}

func (r *randomRun) restartAll() {
	for _, n := range r.Nodes {
		if r.down[n] {
			r.restart(n)
		}
	}
}

func (r *randomRun) restart(n *harness.Node) {
	_ = n.Wait(r.t) // a killed node ends with an error
	r.note("restart %s", n.Name)
	n.Start(r.t)
	r.down[n] = false
	r.history.record(func() {
		for i, away := range r.history.absences {
			if away.node == n.Name {
				r.history.absences[i].to = earlier(away.to, time.Now().Add(reconnectsWithin))
			}
		}
	})
}

func (r *randomRun) addNode() {
	n := harness.NewNode(r.t, fmt.Sprint("n", len(r.Nodes)+1)).RecordServed(r.served)
	n.Host, n.Flags = servertest.Network(r.t).NewAddr(), r.joinFlags()
	r.prepare(n)
	r.note("add %s", n.Name)
	n.Start(r.t)
	r.history.record(func() { r.Nodes = append(r.Nodes, n) })
	r.traffic.askThrough(n)
	r.keepBusy(n)
}

// flood fills the memory of all nodes with visitors who use up their day. Long names make that cheap, and short
// ones take the rest.
func (r *randomRun) flood() bool {
	n := pick(r.random, append(r.wanted(), r.gateway))
	r.note("flood through %s", n.Name)
	r.history.record(func() { r.history.flooded = earlier(r.history.flooded, time.Now()) })
	var visits []string
	for _, length := range []int{longestName, 16} {
		for range len(r.Nodes) * maxMemory / longestName {
			visits = append(visits, fmt.Sprintf("RL.CHECK %0*x ATTR kind visitor COST 5", length, r.random.Uint64()))
		}
	}
	for part := range slices.Chunk(visits, 200) {
		if _, err := exchange(r.t, n, part...); err != nil {
			return false
		}
	}
	return slices.ContainsFunc(r.Nodes, func(n *harness.Node) bool {
		info, _ := r.send(n, "INFO stats") // a node that is down has evicted nothing
		return harness.NumberAfter(info, "evicted_keys:") > 0
	})
}

func (r *randomRun) drainNode() bool {
	return r.operate("RL.NODE.DRAIN " + pick(r.random, r.wanted()).Name)
}

// removeNode keeps at least three members. In the healed cluster, it avoids the leader, which cannot be removed.
func (r *randomRun) removeNode() bool {
	if len(r.wanted()) == 3 {
		r.addNode()
		r.pause()
	}
	candidates := r.wanted()
	if r.healed {
		list, _ := r.send(r.repair()[0], "RL.NODE.LIST") // the new node has joined then
		candidates = slices.DeleteFunc(candidates, func(n *harness.Node) bool { return roleIn(list, n) == "leader" })
	}
	n := pick(r.random, candidates)
	r.unwanted[n] = true
	r.history.record(func() { r.history.removals = append(r.history.removals, stay{instant(time.Now()), n.Name}) })
	return r.operate("RL.NODE.REMOVE " + n.Name)
}

func (r *randomRun) moveSlots() bool {
	const count = state.Slots / 4
	first := r.random.IntN(state.Slots - count)
	return r.operate(fmt.Sprintf("RL.SLOT.MOVE %d %d %s", first, first+count, pick(r.random, r.wanted()).Name))
}

// operate sends an operator's command, and reports whether it was not refused at once. Unless the cluster has
// healed, it does not wait for the end, so that the next event can disturb it.
func (r *randomRun) operate(command string) bool {
	n := pick(r.random, r.wanted())
	r.note("%s through %s", command, n.Name)
	accepted := make(chan bool, 1)
	r.unanswered.Add(1)
	r.traffic.running.Go(func() {
		defer r.unanswered.Done()
		replies, err := exchange(r.t, n, command)
		r.note("%s is answered with %q, %v", command, replies, err)
		accepted <- outcomeOf(replies, err) == executed
	})
	select {
	case ok := <-accepted:
		return ok
	case <-time.After(time.Millisecond):
		return !r.healed || <-accepted
	}
}
