package decide_test

import (
	"errors"
	"fmt"
	"runtime"
	"slices"
	"strings"
	"testing"

	"github.com/rlserver/rlserver/decide"
	"github.com/rlserver/rlserver/decide/owner"
	"github.com/rlserver/rlserver/policy"
	"github.com/rlserver/rlserver/resp"
	"github.com/rlserver/rlserver/tests/memcluster"
)

// Requests for a key use the same bucket, whichever node receives them.
func TestTwoNodesCountAsOne(t *testing.T) {
	pair := memcluster.NewPair(t, policy.OnErrorLocal)
	for owner := range 2 {
		key := memcluster.KeyOn(owner, "k")
		for i := range 6 {
			want := "[1 5 " + fmt.Sprint(4-i)
			if i == 5 {
				want = "[0 5 0 "
			}
			pair.Expect(i%2, "RL.ALLOW "+key+" 5 1h", want)
		}
		pair.Expect(0, "EXISTS "+key, "1")
		pair.Expect(1, "RL.REFUND "+key+" 2", "[2 2]")
		pair.Expect(0, "RL.RESET "+key, "1")
		pair.Expect(1, "TTL "+key, "-2")
		pair.Expect(0, "CL.THROTTLE "+key+" 4 5 60", "[0 5 4 -1 ")
		pair.Expect(1, "RL.ALLOW "+key+" 5 1h x", "(error) ERR")
	}
	even, odd := memcluster.KeyOn(0, "many"), memcluster.KeyOn(1, "many")
	pair.Expect(0, "RL.ALLOW "+even+" 5 1h", "[1 5 4")
	pair.Expect(0, "RL.ALLOW "+odd+" 5 1h", "[1 5 4")
	pair.Expect(1, "EXISTS "+even+" "+odd+" neither", "2")
	pair.Expect(0, "DEL "+odd+" "+even, "2")
	pair.Expect(1, "EXISTS "+even+" "+odd, "0")
}

// Each fallback mode gives its documented reply while the owner is unavailable. After a lost reply,
// a write reports "outcome unknown" and never "nothing was charged".
func TestOwnerUnavailable(t *testing.T) {
	key := memcluster.KeyOn(1, "k")
	for how, want := range map[policy.OnError][]string{
		policy.OnErrorOpen:   {"[1 10 10 0 0]", "[1 10 10 0 0]", "[1 10 10 0 0]"},
		policy.OnErrorClosed: {"[0 10 0 100 100]", "[0 10 0 100 100]", "[0 10 0 100 100]"},
		policy.OnErrorLocal:  {"[1 2 1 ", "[1 2 0 ", "[0 2 0 "}, // each of two nodes gets half of the burst of 4
		policy.OnErrorError:  {"(error) TRYAGAIN", "(error) TRYAGAIN", "(error) TRYAGAIN"},
	} {
		pair := memcluster.NewPair(t, how)
		pair.Down[1] = fmt.Errorf("%w: it is off", decide.ErrNotExecuted)
		line := "RL.ALLOW " + key + " 10 1h"
		if how == policy.OnErrorLocal {
			line = "RL.ALLOW " + key + " 10 1h 4"
		}
		for _, w := range want {
			pair.Expect(0, line, w)
		}
		pair.Expect(0, "RL.RESET "+key, "(error) TRYAGAIN")
		pair.Down[1] = errors.New("no answer")
		pair.Expect(0, "RL.RESET "+key, "(error) ERR outcome unknown")
		pair.Expect(0, "RL.INSPECT "+key, "(error) TRYAGAIN")
		if how == policy.OnErrorError {
			pair.Expect(0, line, "(error) ERR outcome unknown")
			pair.Expect(0, line+" PEEK", "(error) TRYAGAIN")
			pair.Expect(0, line+" COST 0", "(error) TRYAGAIN")
		}
	}
}

// A check with buckets on two nodes charges both or neither. If a concurrent request takes the last
// unit, the check is denied and its partial charge is given back.
func TestCheckOverTwoOwners(t *testing.T) {
	pair := memcluster.NewPair(t, policy.OnErrorLocal)
	client, tier := memcluster.KeyOn(0, "client"), ""
	for i := 0; ; i++ { // find a tier whose bucket node 1 owns
		tier = fmt.Sprintf("tier-%d", i)
		pair.Nodes[0].MustSend("RL.POLICY.SET mine LIMIT 5 WINDOW 1h SCOPE mine", "RL.POLICY.SET all LIMIT 3 WINDOW 1h SCOPE all PER tier TIER "+tier)
		pair.Forwarded.Store(0)
		pair.Expect(0, "RL.CHECK "+client+" TIER "+tier+" PEEK", "[1 ")
		if pair.Forwarded.Load() == 1 {
			break
		}
	}
	check := "RL.CHECK " + client + " TIER " + tier
	pair.Expect(0, check, "[1 3 2 0 ")
	pair.Expect(1, check, "[1 3 1 0 ")
	// The check first finds units available in both buckets. Before it charges them, another request
	// takes the last unit of the tier's bucket.
	taken := false
	pair.AfterExecute = func() {
		if !taken {
			taken = true
			pair.Expect(1, check, "[1 3 0 0 ")
		}
	}
	pair.Expect(0, check, "[0 3 0 ")
	pair.AfterExecute = nil
	pair.Expect(1, check, "[0 3 0 ")
	pair.Expect(0, "RL.INSPECT "+client+" POLICY mine TIER "+tier, "[")
	// The client's bucket shows 1 of 5 units: three allowed checks and this peek count, but the denied
	// checks do not.
	if got := pair.Nodes[0].Send("RL.CHECK " + client + " PEEK"); !strings.HasPrefix(got, "[1 5 1 ") {
		t.Errorf("wrong remaining units for the client: %s", got)
	}
}

// RL.CHECK retries while a bucket's slot is moving to another node, and charges nothing twice. Only
// after 50 retries does it use the fallback decision for an unavailable owner.
func TestCheckWhileASlotMoves(t *testing.T) {
	moves, pauses, until := fmt.Errorf("%w: %w", decide.ErrNotExecuted, owner.ErrNotOwner), 0, 3
	var pair *memcluster.Cluster
	pair = memcluster.NewPair(t, policy.OnErrorOpen, func(_ int, cfg *memcluster.Config) {
		cfg.After = func(_ int64, do func()) {
			if pauses++; pauses >= until {
				pair.Down[1] = nil
			}
			do()
		}
	})
	client, tier := memcluster.KeyOn(0, "client"), ""
	for i := 0; pair.Forwarded.Load() != 1; i++ { // find a tier whose bucket node 1 owns
		tier = fmt.Sprintf("tier-%d", i)
		pair.Nodes[0].MustSend("RL.POLICY.SET mine LIMIT 5 WINDOW 1h SCOPE mine", "RL.POLICY.SET all LIMIT 4 WINDOW 1h SCOPE all PER tier TIER "+tier)
		pair.Forwarded.Store(0)
		pair.Expect(0, "RL.CHECK "+client+" TIER "+tier+" PEEK", "[1 ")
	}
	check := "RL.CHECK " + client + " TIER " + tier
	pair.Down[1] = moves
	pair.Expect(0, check, "[1 4 3 0 ")
	// Node 1's slot starts to move after the check has found units there, but before it charges them.
	// Node 0 must undo the charge of its own bucket before it retries the check.
	answers := 0
	pair.AfterExecute = func() {
		if answers++; answers == 1 {
			pair.Down[1], pauses = moves, 0
		}
	}
	pair.Expect(0, check, "[1 4 2 0 ")
	pair.AfterExecute = nil
	pair.Expect(0, "RL.INSPECT "+client+" POLICY mine TIER "+tier, "[")
	// The client's bucket shows 2 of 5 units: two allowed checks and this peek count, but the retries
	// do not.
	if got := pair.Nodes[0].Send("RL.CHECK " + client + " PEEK"); !strings.HasPrefix(got, "[1 5 2 ") {
		t.Errorf("wrong remaining units for the client: %s", got)
	}
	pair.Down[1], pauses, until = moves, 0, 1000
	if got := pair.Nodes[0].Send(check); !strings.HasPrefix(got, "[1 ") || !strings.HasSuffix(strings.TrimSpace(got), " 2]") || pauses != 50 {
		t.Errorf("after %d pauses: %s", pauses, got)
	}
}

// lateOwner owns no slot on the first Serve call and all slots afterwards, as at the end of a
// handover.
type lateOwner struct {
	decide.Ownership

	calls *int
}

func (o lateOwner) Serve(uint16) (uint64, bool) {
	*o.calls++
	return 7, *o.calls > 1
}

func (lateOwner) Holds(uint16, uint64) bool { return true }

// If this node gains a slot during a check, it decides locally and uses no fallback.
func TestCheckWhileASlotArrives(t *testing.T) {
	asked := 0
	pair := memcluster.NewPair(t, policy.OnErrorOpen, func(_ int, cfg *memcluster.Config) {
		cfg.Ownership = lateOwner{cfg.Ownership, &asked}
	})
	pair.Nodes[0].MustSend("RL.POLICY.SET mine LIMIT 5 WINDOW 1h")
	for _, want := range []string{"[1 5 4 ", "[1 5 3 "} {
		asked = 0
		pair.Expect(0, "RL.CHECK "+memcluster.KeyOn(0, "client"), want)
	}
	asked = 1
	pair.Expect(0, "RL.CHECK "+memcluster.KeyOn(0, "client"), "[1 5 2 ")
	if n := pair.Nodes[1].Store.Stats().PolicyKeys; n > 0 {
		t.Errorf("node 1 stores %d keys, want 0", n)
	}
}

// An idle session frees the buffers that a long pipeline of forwarded requests needed.
func TestIdleSessionsFreeBuffers(t *testing.T) {
	pair := memcluster.NewPair(t, policy.OnErrorLocal)
	w, key := pair.Nodes[0], memcluster.KeyOn(1, "k")
	line := "RL.ALLOW {" + key + "}" + strings.Repeat("a", 400) + " 1000000 1h"
	lines := slices.Repeat([]string{line}, 1000)
	sessions := make([]*resp.Session, 20)
	heap := func() int64 {
		runtime.GC()
		var m runtime.MemStats
		runtime.ReadMemStats(&m)
		return int64(m.HeapAlloc)
	}
	w.Send(lines...)
	before := heap()
	for i := range sessions {
		s := w.Connect(int64(i))
		w.Session = s
		w.Send(lines...)
		s.Rest()
		sessions[i] = s
	}
	if each := (heap() - before) / int64(len(sessions)); each > 10<<10 {
		t.Errorf("an idle session keeps %d bytes", each)
	}
	runtime.KeepAlive(sessions)
}

// If a check has buckets on two nodes, and the receiving node has no memory for its bucket, nothing
// stays charged and the client gets TRYAGAIN.
func TestOutOfMemoryWithTwoOwners(t *testing.T) {
	pair := memcluster.NewPair(t, policy.OnErrorError)
	pair.Nodes[0].Store.SetMaxMemory(1)
	pair.Nodes[0].MustSend("RL.POLICY.SET mine LIMIT 5 WINDOW 1h", "RL.POLICY.SET all LIMIT 5 WINDOW 1h SCOPE all PER team")
	client, team := memcluster.KeyOn(0, "client"), memcluster.KeyOn(1, "team")
	pair.Expect(0, "RL.CHECK "+client+" ATTR team "+team, "(error) TRYAGAIN")
	if lost, used := lostGiveBacks(pair), used(pair, 1, "all", client, team, 5); lost+used > 0 {
		t.Errorf("%d units were charged, %d give-backs were lost", used, lost)
	}
}

// A node that owns two buckets of a check charges neither if one denies. It has no charge to undo,
// so lost_give_backs, the count of charges that could not be undone, stays 0.
func TestDenialLosesNoGiveBack(t *testing.T) {
	pair := memcluster.NewPair(t, policy.OnErrorLocal)
	pair.Nodes[0].MustSend("RL.POLICY.SET mine LIMIT 9 WINDOW 1h SCOPE mine", "RL.POLICY.SET all LIMIT 9 WINDOW 1h SCOPE all PER team", "RL.POLICY.SET some LIMIT 1 WINDOW 1h SCOPE some PER team")
	check := fmt.Sprintf("RL.CHECK %s ATTR team %s", memcluster.KeyOn(0, "client"), memcluster.KeyOn(1, "team"))
	// Another client takes the last unit of the policy "some" after the check has found it available,
	// but before the check charges it.
	pair.AfterExecute = func() {
		pair.AfterExecute = nil
		pair.Expect(1, strings.Replace(check, memcluster.KeyOn(0, "client"), memcluster.KeyOn(1, "other"), 1), "[1 1 0 ")
	}
	pair.Expect(0, check, "[0 1 0 ")
	if lost := lostGiveBacks(pair); lost > 0 {
		t.Errorf("%d give-backs were lost", lost)
	}
	pair.Expect(0, "RL.INSPECT "+memcluster.KeyOn(0, "client")+" POLICY mine", "(nil)")
}

// RL.EXPLAIN peeks at each bucket on its owner without charging it. If the owner is unavailable,
// the decision is null and not a fallback.
func TestExplainOverOwners(t *testing.T) {
	pair := memcluster.NewPair(t, policy.OnErrorOpen)
	client := memcluster.KeyOn(1, "client")
	pair.Nodes[0].MustSend("RL.POLICY.SET mine LIMIT 5 WINDOW 1h", "RL.POLICY.SET all LIMIT 7 WINDOW 1h SCOPE all PER -")
	pair.Expect(0, "RL.CHECK "+client+" COST 2", "[1 5 3 ")
	explained := func(node int, mine, all string) {
		t.Helper()
		got := pair.Nodes[node].Send("PING", "RL.EXPLAIN "+client, "MULTI", "RL.EXPLAIN "+client, "EXEC")
		if strings.Count(got, `"policy" "mine" "why" `) != 2 || strings.Count(got, `"decision" `+mine) != 2 || strings.Count(got, `"decision" `+all) != 2 {
			t.Errorf("node %d, want %s and %s: %s", node, mine, all, got)
		}
	}
	for range 2 {
		explained(0, "[1 5 2 0 2160000]", "[1 7 4 0 1542858]")
		explained(1, "[1 5 2 0 2160000]", "[1 7 4 0 1542858]")
	}
	pair.Expect(0, "RL.CHECK "+client+" COST 3", "[1 5 0 ")
	explained(0, "[0 5 0 720000 3600000]", "[1 7 1 0 3085715]")
	for _, cause := range []error{errors.New("no answer"), fmt.Errorf("%w: it is off", decide.ErrNotExecuted)} {
		pair.Down[1] = cause
		if got := pair.Nodes[0].Send("RL.EXPLAIN " + client); !strings.Contains(got, `"decision" (nil) "shadow"`) {
			t.Errorf("%v: %s", cause, got)
		}
	}
}

// A pipeline over two owners replies in command order. Each key sees its commands in order, even if
// one command has keys of both owners.
func TestPipelineOverOwners(t *testing.T) {
	pair := memcluster.NewPair(t, policy.OnErrorLocal)
	a, b := memcluster.KeyOn(0, "a"), memcluster.KeyOn(1, "b")
	both := []string{a, b}
	var in, lines []string
	ask := func(line, reply string) {
		in, lines = append(in, line), append(lines, reply)
	}
	for _, key := range both {
		ask("RL.ALLOW "+key+" 3 1h", "[1 3 2 0 1200000]")
		ask("PING", "PONG")
		ask("RL.ALLOW "+key+" 3 1h COST 2", "[1 3 0 0 3600000]")
	}
	ask("DEL "+a+" "+b, "2")
	for _, key := range both {
		ask("RL.ALLOW "+key+" 3 1h", "[1 3 2 0 1200000]")
		ask("RL.RESET "+key, "1")
		ask("EXISTS "+a+" "+b, "0")
	}
	for node := range pair.Nodes {
		out := pair.Nodes[node].Send(in...)
		if got := strings.Split(strings.TrimSpace(out), "\n"); !slices.Equal(got, lines) {
			t.Errorf("node %d: %q\nwant %q", node, got, lines)
		}
	}
	// Inside MULTI, the same commands on keys of both nodes give the same replies in the same order.
	for node := range pair.Nodes {
		out := pair.Nodes[node].Send("MULTI", strings.Join(in, "\r\n"), "EXEC")
		if got := strings.TrimSpace(out); !strings.HasSuffix(got, "["+strings.Join(lines, " ")+"]") {
			t.Errorf("node %d: %s", node, got)
		}
	}
}

// An owner executes decisions and reads for a gateway, but refuses to reset or delete keys.
func TestGatewaysOnlyDecideAndRead(t *testing.T) {
	const gateway = 2
	pair := memcluster.New(t, memcluster.Options{Members: 2, Gateways: 1, OnError: policy.OnErrorLocal, Configure: func(_ int, cfg *memcluster.Config) {
		cfg.Commands.Gateway = false // or the gateway itself would refuse
	}})
	key := memcluster.KeyOn(1, "k")
	pair.Expect(gateway, "RL.ALLOW "+key+" 5 1h", "[1 5 4")
	pair.Expect(gateway, "RL.REFUND "+key+" 1", "[1 5]")
	pair.Expect(gateway, "RL.ALLOW "+key+" 5 1h", "[1 5 4")
	pair.Expect(gateway, "EXISTS "+key, "1")
	for _, line := range []string{"RL.RESET " + key, "DEL " + key} {
		pair.Expect(gateway, line, "(error) TRYAGAIN")
	}
	pair.Expect(1, "RL.ALLOW "+key+" 5 1h", "[1 5 3")
}

// OnFallback hears of each decision that the fallback has made, but not of an operation that has failed.
func TestFallbacksAreReported(t *testing.T) {
	var modes []policy.OnError
	pair := memcluster.NewPair(t, policy.OnErrorLocal, func(_ int, cfg *memcluster.Config) {
		cfg.OnFallback = func(mode policy.OnError, _ error) { modes = append(modes, mode) }
	})
	key := memcluster.KeyOn(1, "k")
	pair.Down[1] = decide.ErrNotExecuted
	pair.Expect(0, "RL.ALLOW "+key+" 10 1h", "[1 ")
	pair.Expect(0, "RL.REFUND "+key+" 1", "(error) TRYAGAIN")
	if len(modes) != 1 || modes[0] != policy.OnErrorLocal {
		t.Errorf("got the fallbacks %v, want one local", modes)
	}
}

// losingOwner loses each slot between the decision and the reply.
type losingOwner struct{ decide.Ownership }

func (losingOwner) Holds(uint16, uint64) bool { return false }

// If the slot is lost before the reply is sent, the decision gets the policy's or the server's
// fallback. It is not retried on another node.
func TestSlotLostAfterDecision(t *testing.T) {
	pair := memcluster.NewPair(t, policy.OnErrorClosed, func(_ int, cfg *memcluster.Config) {
		cfg.Ownership = losingOwner{cfg.Ownership}
	})
	key := memcluster.KeyOn(0, "k")
	pair.Nodes[0].MustSend("RL.POLICY.SET open LIMIT 5 WINDOW 1h ONERROR open", "RL.POLICY.SET closed LIMIT 5 WINDOW 1h CLIENT "+key+" ONERROR closed",
		"RL.POLICY.SET error LIMIT 5 WINDOW 1h TIER error PRIORITY 1 ONERROR error")
	pair.Expect(0, "RL.ALLOW "+key+" 5 1h", "[0 5 0 100 100]")
	pair.Expect(0, "CL.THROTTLE "+key+" 4 5 60", "[1 5 0 1 1]")
	pair.Expect(0, "RL.CHECK "+key, "[0 5 0 100 100 \"closed\" ")
	pair.Expect(0, "RL.CHECK "+memcluster.KeyOn(0, "other"), "[1 5 5 0 0 \"open\" ")
	pair.Expect(0, "RL.CHECK "+key+" TIER error", "(error) ERR outcome unknown")
	pair.Expect(0, "RL.REFUND "+key+" 1", "(error) ERR outcome unknown")
	pair.Expect(0, "RL.RESET "+key, "(error) ERR outcome unknown")
	if pair.Forwarded.Load() > 0 {
		t.Errorf("%d requests were forwarded, want 0", pair.Forwarded.Load())
	}
}

// A node whose lease (its right to serve slots) has expired may still reply to a forwarded call that
// executed nothing. Otherwise the sender would have to treat the outcome as unknown.
func TestEmptyCallNeedsNoLease(t *testing.T) {
	pair := memcluster.NewPair(t, policy.OnErrorError)
	pair.Nodes[1].Ownership.NoLease = true
	if !pair.Nodes[1].BeginForwarded(true, 1, pair.Now()).Holds() {
		t.Error("Holds() = false for a call that executed nothing")
	}
}
