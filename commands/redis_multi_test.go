package commands_test

import (
	"bytes"
	"fmt"
	"runtime"
	"strings"
	"sync"
	"testing"
	"testing/synctest"

	"github.com/rlserver/rlserver/policy"
	"github.com/rlserver/rlserver/resp"
	"github.com/rlserver/rlserver/state"
	"github.com/rlserver/rlserver/tests/memcluster"
)

// No other client's request runs between the commands of a transaction. Eight connections run
// transactions on two keys, while eight others send single requests for the same keys. A request
// that ran in between would show in the remaining units.
func TestTransactionsAreIsolated(t *testing.T) {
	w := newTestNode(t)
	w.owner.pause = runtime.Gosched // yield between commands to provoke interleaving
	const one = "RL.ALLOW a 1000000 366d"
	transaction := []byte(strings.Join([]string{"MULTI", one, "RL.ALLOW b 1000000 366d", one, "RL.REFUND a 1", one, "EXEC", ""}, "\r\n"))
	var all sync.WaitGroup
	for id := range int64(8) {
		s := w.connect(100 + id)
		all.Go(func() {
			for range 50 {
				out, _ := memcluster.Exchange(s, transaction, w.now)
				_, replies, _ := strings.Cut(string(bytes.ReplaceAll(out, []byte("\r\n"), []byte(" "))), "*5 ")
				var a, b, c, left, d, skip int
				if _, err := fmt.Sscanf(replies, "*5 :%d :%d :%d :%d :%d *5 :%d :%d :%d :%d :%d *5 :%d :%d :%d :%d :%d *2 :%d :%d *5 :%d :%d :%d",
					&skip, &skip, &a, &skip, &skip, &skip, &skip, &b, &skip, &skip, &skip, &skip, &c, &skip, &skip, &skip, &left, &skip, &skip, &d); err != nil {
					t.Errorf("%q: %v", replies, err)
					return
				}
				if c != a-1 || left != a || d != a-1 {
					t.Errorf("the transaction was not isolated: %d, %d, %d and %d units remain", a, c, left, d)
				}
			}
		})
		single := w.connect(200 + id)
		all.Go(func() {
			for range 50 {
				memcluster.Exchange(single, []byte(one+"\r\nRL.INSPECT b\r\nRL.RESET c\r\n"), w.now)
			}
		})
	}
	all.Wait()
	if info, found := w.store.Inspect([]byte("a"), w.now); !found || info.Remaining != 1_000_000-8*50*3 {
		t.Errorf("%+v, %v", info, found)
	}
}

// A transaction unlocks its slots however it ends, even after split replies, a lost slot or a
// panic.
func TestIsolationEnds(t *testing.T) {
	for name, test := range map[string]struct {
		send   string
		change func(*testNode)
	}{
		"in parts":             {"MULTI\r\nRL.INSPECT k\r\nRL.INSPECT k\r\nRL.ALLOW k 9 1h\r\nRL.ALLOW k 9 1h\r\nEXEC\r\n", func(w *testNode) { w.limits.MaxBatch = 2 }},
		"lost slot":            {"MULTI\r\nRL.ALLOW k 9 1h\r\nEXEC\r\n", func(w *testNode) { w.runDirective(t, []string{"lose", "k"}) }},
		"panic":                {"MULTI\r\nRL.ALLOW k 9 1h\r\nRL.INSPECT k\r\nEXEC\r\n", func(w *testNode) { w.owner.panics = true }},
		"no replies":           {"CLIENT REPLY OFF\r\nMULTI\r\nRL.ALLOW k 9 1h\r\nEXEC\r\n", func(*testNode) {}},
		"followed by commands": {"MULTI\r\nRL.ALLOW k 9 1h\r\nEXEC\r\nRL.ALLOW k 9 1h\r\nRL.INSPECT k\r\n", func(*testNode) {}},
		"aborted":              {"MULTI\r\nRL.ALLOW k 9 1h\r\nNOSUCH\r\nEXEC\r\n", func(*testNode) {}},
		"discarded":            {"MULTI\r\nRL.ALLOW k 9 1h\r\nDISCARD\r\nMULTI\r\nRL.ALLOW k 9 1h\r\nRESET\r\n", func(*testNode) {}},
	} {
		t.Run(name, func(t *testing.T) {
			w := newTestNode(t)
			test.change(w)
			events := &resp.Events{}
			s := resp.NewSession(resp.ClientInfo{ID: 7}, w.handler, &w.limits, events)
			memcluster.Exchange(s, []byte(test.send), w.now)
			// Lock the key's slot. The test hangs here if the transaction has not unlocked it.
			w.store.Hold([]uint16{state.Slot([]byte("k"))}).Release()
		})
	}
}

// A transaction unlocks its slots before it waits for a policy's bucket in another slot. Two transactions could
// otherwise wait for each other.
func TestTransactionWaitsWithoutLocks(t *testing.T) {
	for _, line := range []string{
		"RL.CHECK k", "RL.CHECK k TIER shadow", "RL.EXPLAIN k", "RL.USAGE k",
		"RL.REFUND k 1 POLICY all", "RL.RESET k POLICY all", "RL.INSPECT k POLICY all",
	} {
		t.Run(line, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				w := newTestNode(t)
				w.mustSet(t, "RL.POLICY.SET all LIMIT 9 WINDOW 1h PER -", "RL.POLICY.SET own LIMIT 9 WINDOW 1h TIER shadow",
					"RL.POLICY.SET trial LIMIT 9 WINDOW 1h PER - TIER shadow SCOPE trial MODE shadow")
				own := state.Slot([]byte("k"))
				var others []uint16
				for _, name := range []string{"all", "trial"} {
					bucket, err := w.engine.Bucket(w.policies.View().Get(name), &policy.Request{Client: []byte("k")})
					if err != nil || bucket.Slot == own {
						t.Fatalf("policy %s has the slot %d, %v", name, bucket.Slot, err)
					}
					others = append(others, bucket.Slot)
				}
				held := w.store.Hold(others)
				var replies []byte
				go func() { replies, _ = w.send([]byte("MULTI\r\nRL.ALLOW k 9 1h\r\n" + line + "\r\nEXEC\r\n")) }()
				synctest.Wait()
				if replies != nil {
					t.Errorf("the transaction has not waited: %q", replies)
				}
				w.store.Hold([]uint16{own}).Release() // a deadlock, unless the transaction has unlocked its slot
				held.Release()
				synctest.Wait()
				if got := memcluster.Show(t, replies); !strings.Contains(got, "[[1 9 8 ") || strings.Contains(got, "(error)") {
					t.Error(got)
				}
			})
		})
	}
}

// A slow command without keys unlocks the transaction's slots, and later commands see a fresh time.
func TestSlowCommandsUnlockSlots(t *testing.T) {
	w := newTestNode(t)
	slots := []uint16{state.Slot([]byte("k"))}
	asked := 0
	w.server.onSettings = func() {
		asked++
		// Lock the key's slot during CONFIG GET. The test hangs if the transaction still locks it.
		w.store.Hold(slots).Release()
	}
	in := []byte("MULTI\r\nRL.ALLOW k 9 1h\r\nCONFIG GET databases\r\nRL.ALLOW k 9 1h\r\nEXEC\r\nCONFIG GET databases\r\nTIME\r\n")
	s := w.session
	s.Received(copy(s.Buffer(), in))
	var out []byte
	parts := 1
	for s.Process(w.now) == resp.StatusFlush {
		parts++
		w.now += 5_000_000_000
	}
	out = append(out, s.Output()...)
	if asked != 2 || parts != 3 {
		t.Errorf("%d calls of Settings and %d batches, want 2 and 3", asked, parts)
	}
	if want := fmt.Sprintf("*2\r\n$10\r\n%d\r\n$1\r\n0\r\n", (start+10_000_000_000)/1_000_000_000); !bytes.HasSuffix(out, []byte(want)) {
		t.Errorf("got %q, want it to end in %q", out, want)
	}
}
