package faults_test

import (
	"fmt"
	"strings"
	"syscall"
	"time"

	"github.com/rlserver/rlserver/internal/servertest"
	"github.com/rlserver/rlserver/state"
	"github.com/rlserver/rlserver/tests/harness"
)

// drawEvent causes one event. Those that repair are listed more than once, so that the cluster has a
// majority for most of the time. No draw depends on what the cluster does.
func (r *randomRun) drawEvent() {
	pick(r, []func(){
		r.cutLink, r.isolateNode, r.partition, r.delayLinks, r.healLinks, r.healLinks, r.healLinks,
		r.crashNode, r.bounceNode, r.crashAll, r.stopNode, r.restartAll, r.restartAll,
		r.addNode, r.drainNode, r.removeNode, r.moveSlots,
	})()
}

func (r *randomRun) cutLink() {
	from := pick(r, r.processes())
	to := pick(r, r.Others(from))
	r.note("cut the link from %s to %s", from.Name, to.Name)
	cut(r.t, to, from)
}

// isolateNode leaves the gateway connected, so that it may ask an outdated owner.
func (r *randomRun) isolateNode() {
	n := pick(r, r.Nodes)
	r.note("isolate %s", n.Name)
	r.isolate(r.t, n)
}

func (r *randomRun) partition() {
	all := r.processes()
	r.random.Shuffle(len(all), func(i, k int) { all[i], all[k] = all[k], all[i] })
	r.note("cut %s and %s off from the others", all[0].Name, all[1].Name)
	for _, n := range all[:2] {
		n.Isolate(r.t, all[2:]...)
	}
}

func (r *randomRun) delayLinks() {
	longest := pick(r, []time.Duration{10 * time.Millisecond, 100 * time.Millisecond, time.Second})
	r.note("delay each link by up to %s", longest)
	r.delayAll(r.t, func() time.Duration { return 1 + time.Duration(r.random.Int64N(int64(longest))) })
}

func (r *randomRun) healLinks() {
	r.note("heal all links")
	r.heal(r.t)
}

func (r *randomRun) crashNode() { r.end(pick(r, r.Nodes), syscall.SIGKILL) }
func (r *randomRun) stopNode()  { r.end(pick(r, r.Nodes), syscall.SIGTERM) }

// bounceNode restarts a node before others take its slots over.
func (r *randomRun) bounceNode() {
	n := pick(r, r.Nodes)
	r.end(n, syscall.SIGKILL)
	r.restart(n)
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
	select {
	case <-n.Exited:
		if !r.down[n] && (!r.unwanted[n] || !strings.Contains(fmt.Sprint(n.Err), "was removed")) {
			r.t.Errorf("%s has ended by itself: %v", n.Name, n.Err)
		}
	default:
	}
	r.note("%s is %s", n.Name, sig)
	if sig == syscall.SIGKILL {
		r.crashes = append(r.crashes, time.Now())
	}
	n.Signal(r.t, sig)
	r.down[n] = true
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
}

func (r *randomRun) addNode() {
	n := harness.NewNode(r.t, fmt.Sprint("n", len(r.Nodes)+1)).RecordServed(r.served)
	n.Host, n.Flags = servertest.Network(r.t).NewAddr(), r.joinFlags()
	r.note("add %s", n.Name)
	r.Nodes = append(r.Nodes, n.Start(r.t))
	r.traffic.askThrough(n)
}

func (r *randomRun) drainNode() { r.operate("RL.NODE.DRAIN " + pick(r, r.Nodes).Name) }

// removeNode keeps at least three members.
func (r *randomRun) removeNode() {
	if len(r.wanted()) == 3 {
		r.addNode()
		r.pause()
	}
	n := pick(r, r.wanted())
	r.unwanted[n] = true
	r.operate("RL.NODE.REMOVE " + n.Name)
}

func (r *randomRun) moveSlots() {
	const count = state.Slots / 4
	first := r.random.IntN(state.Slots - count)
	r.operate(fmt.Sprintf("RL.SLOT.MOVE %d %d %s", first, first+count, pick(r, r.Nodes).Name))
}

// operate sends an operator's command, which may fail. It does not wait, so that the next event can disturb it.
func (r *randomRun) operate(command string) {
	n := pick(r, r.wanted())
	r.note("%s through %s", command, n.Name)
	r.traffic.running.Go(func() { _, _ = r.send(n, command) })
}
