package node

import (
	"errors"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/rlserver/rlserver/resp"
)

// The readiness check passes while the node serves clients. The liveness check passes while the
// periodic deletion of idle buckets (the sweep) keeps running.
func TestHealthOfANode(t *testing.T) {
	now := int64(1e18)
	n := startNode(t, Options{})
	stats := newNodeStats(&Node{components: components{member: n.member, persister: n.persister}, now: func() int64 { return now }})
	if err := stats.Ready(); err == nil {
		t.Error("ready before it serves")
	}
	stats.serving.Store(true)
	if err := errors.Join(stats.Ready(), stats.Live()); err != nil {
		t.Error(err)
	}
	stats.sweptAt.Store(now)
	now += int64(stuckAfter)
	if err := stats.Live(); err != nil {
		t.Error(err)
	}
	now++
	if err := stats.Live(); err == nil || !strings.Contains(err.Error(), "15s") {
		t.Errorf("live although the sweeper is stuck: %v", err)
	}
	stats.sweptAt.Store(now)
	if err := stats.Live(); err != nil {
		t.Error(err)
	}
}

// LATENCY reports a slow sweep, as an eviction if buckets were evicted since the last one.
func TestSweeperEvents(t *testing.T) {
	now := func() int64 { return 1e18 }
	n := idleNode(t, now, "--max-memory", "1mb")
	store, stats := n.buckets, n.stats
	limits := resp.DefaultLimits()
	session := resp.NewSession(resp.ClientInfo{}, n.dispatcher, &limits, nil)
	ask := func(command string) string {
		session.Received(copy(session.Buffer(), command+"\r\n"))
		session.Process(now())
		reply := string(session.Output())
		session.Sent(len(reply))
		return reply
	}
	ask("CONFIG SET latency-monitor-threshold 10")
	const second, ms = int64(time.Second), int64(time.Millisecond)
	stats.swept(1*second, 1*second+9*ms)
	stats.swept(2*second, 2*second+20*ms)
	for i := 0; store.Stats().EvictedNotFull == 0; i++ {
		if reply := ask("RL.ALLOW key:" + strconv.Itoa(i) + " 1 1h"); !strings.HasPrefix(reply, "*5") {
			t.Fatal(reply)
		}
	}
	stats.swept(3*second, 3*second+30*ms)
	stats.swept(4*second, 4*second+15*ms)
	got := ask("LATENCY LATEST")
	want := "*2\r\n*4\r\n$8\r\neviction\r\n:3\r\n:30\r\n:30\r\n*4\r\n$5\r\nsweep\r\n:4\r\n:15\r\n:20\r\n"
	if got != want {
		t.Errorf("got %q, want %q", got, want)
	}
	if at := stats.sweptAt.Load(); at != 4*second {
		t.Errorf("swept at %d", at)
	}
}
