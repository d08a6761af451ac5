package cluster

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/rlserver/rlserver/cluster/bus"
	"github.com/rlserver/rlserver/decide/owner"
	"github.com/rlserver/rlserver/internal/testing/servertest"
	"github.com/rlserver/rlserver/raftfsm"
)

// echo is an Answerer that replies with its name followed by the request. It refuses the request
// "no" and panics on "panic". Replies wait until stuck is closed. Requests of over 100 bytes are
// also sent to long, if it is set.
type echo struct {
	name  string
	stuck <-chan struct{}
	long  chan string
}

func (e echo) Answer(b, request []byte) ([]byte, error) {
	if len(request) > 100 && e.long != nil {
		e.long <- string(request)
	}
	switch string(request) {
	case "no":
		return b, &owner.Refusal{Code: owner.TryAgain, Err: errors.New("not this one")}
	case "panic":
		panic("test panic")
	}
	return append(append(b, e.name...), request...), nil
}

func (e echo) Foresee([][]byte) {}
func (e echo) Settle()          { <-e.stuck }
func (e echo) Holds() bool      { return true }

// testRequests implements Questions and records the result of each request.
type testRequests struct {
	slots   []uint16
	texts   []string
	answers []string
	done    chan int // receives the index of each completed request
}

func newRequests(slots []uint16, texts ...string) *testRequests {
	return &testRequests{slots: slots, texts: texts, answers: make([]string, len(slots)), done: make(chan int, len(slots)+1)}
}

func (a *testRequests) Len() int                               { return len(a.slots) }
func (a *testRequests) Question(i int) (slot uint16, t []byte) { return a.slots[i], []byte(a.texts[i]) }

func (a *testRequests) Answered(i int, answer []byte, err error) {
	a.answers[i] = string(answer)
	if err != nil {
		a.answers[i] = "unknown"
		if errors.Is(err, errNotAsked) {
			a.answers[i] = "not executed"
		}
		if owner.CodeOf(err) == owner.TryAgain {
			a.answers[i] += ", with its code"
		}
	}
	a.done <- i
}

func (a *testRequests) wait(t *testing.T) []string {
	t.Helper()
	for range a.slots {
		select {
		case <-a.done:
		case <-time.After(30 * time.Second):
			t.Fatal("timed out waiting for a reply")
		}
	}
	return a.answers
}

// slotOf returns the first slot that m owns.
func slotOf(m *member) uint16 {
	for slot := range uint16(raftfsm.Slots) {
		if m.Owner(slot).ID == m.ID() {
			return slot
		}
	}
	return raftfsm.Slots
}

// Each request reaches the owner of its slot and gets its own reply. The circuit breaker opens for
// an unresponsive owner and closes when the owner recovers.
func TestAsk(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T) {
		all, startAll := newPeers(t)
		startAll()
		eventually(t, "every slot to be served", func() bool { return servedSlots(t, all) == raftfsm.Slots })
		release := make(chan struct{})
		free := make(chan struct{})
		close(free)
		var slots []uint16
		const longs = 3 * maxCallBytes / 1000
		long := make(chan string, longs)
		for i, m := range all {
			stuck := free
			if i == 2 {
				stuck = release
			}
			// Pass wait=true, because echo.Settle blocks.
			m.ServeDecisions(func(bool, int) Answerer { return echo{m.name, stuck, long} }, true)
			slots = append(slots, slotOf(m))
		}
		sender := all[0]

		var many []uint16
		var texts, want []string
		for i := range 900 {
			text := fmt.Sprint("-", i)
			want = append(want, all[i%2].name+text)
			many, texts = append(many, slots[i%2]), append(texts, text)
		}
		texts[7], want[7] = "no", "not executed, with its code"
		a := newRequests(many, texts...)
		sender.Ask(a, nil)
		for i, got := range a.wait(t) {
			if got != want[i] {
				t.Errorf("request %d: got %q, want %q", i, got, want[i])
			}
		}

		// Requests stay in order even if they need several calls.
		many, texts = nil, nil
		for i := range longs {
			many, texts = append(many, slots[1]), append(texts, fmt.Sprintf("%01000d", i))
		}
		a = newRequests(many, texts...)
		sender.Ask(a, nil)
		a.wait(t)
		for i := range longs {
			if got := <-long; got != texts[i] {
				t.Fatalf("request %s arrived at position %d", strings.TrimLeft(got, "0"), i)
			}
		}

		// If the slot's owner panics while executing a request, the sender gets "outcome unknown",
		// whether the owner is local or remote. A remote owner also closes the connection.
		panics := newRequests(slots[:2], "panic", "panic")
		sender.Ask(panics, nil)
		if got := panics.wait(t); got[0] != "unknown" || got[1] != "unknown" {
			t.Errorf("results after panics: %q, want unknown", got)
		}
		eventually(t, "another connection", func() bool {
			got := newRequests(slots[1:2], "x")
			sender.Ask(got, nil)
			return got.wait(t)[0] == "n2x"
		})

		sender = all[1]
		p, err := sender.peer(all[2].ID())
		if err != nil {
			t.Fatal(err)
		}
		eventually(t, "the breaker to open", func() bool {
			got := newRequests(slots[2:], "x")
			sender.Ask(got, nil)
			return got.wait(t)[0] == "not executed" && !p.breaker.closed()
		})
		// Unblock the third node, so that its circuit breaker closes without a further request.
		close(release)
		eventually(t, "the breaker to close", p.breaker.closed)
		answered := newRequests(slots[2:], "x")
		sender.Ask(answered, nil)
		if reply := answered.wait(t)[0]; reply != "n3x" {
			t.Errorf("the first request afterwards got %q", reply)
		}
		if n := p.breaker.failures.Load(); n != 0 {
			t.Errorf("%d failures are counted after an answer", n)
		}
	})
}

// Only consecutive unanswered calls open the circuit breaker; refused calls do not.
func TestBreaker(t *testing.T) {
	var b breaker
	refused := fmt.Errorf("%w: no room", bus.ErrNotDone)
	for range 2 * breakAfter {
		b.record(refused)
	}
	if !b.closed() {
		t.Error("refused calls opened the breaker")
	}
	for range breakAfter - 1 {
		b.record(bus.ErrOutcomeUnknown)
	}
	b.record(nil)
	b.record(bus.ErrOutcomeUnknown)
	if !b.closed() {
		t.Error("non-consecutive failures opened the breaker")
	}
	for range breakAfter {
		b.record(bus.ErrOutcomeUnknown)
	}
	if b.closed() {
		t.Error("consecutive failures did not open the breaker")
	}
}

// Each forwarded request gets exactly one result, whatever bytes the owner replies.
func FuzzAnswer(f *testing.F) {
	answer := append([]byte{decideAnswer, 2}, "ab"...)
	answer = append(answer, decideFailed, 2, 1, 'x', decideFailed, 0)
	f.Add(answer)
	f.Add([]byte{decideAnswer, 200, 1})
	f.Add([]byte{9})
	f.Fuzz(func(t *testing.T, b []byte) {
		// Skip replies that could cause a retry, because this test has no cluster to resend to.
		for _, kind := range []byte{decideNotOwner, decideInHandover} {
			if bytes.IndexByte(b, kind) >= 0 {
				return
			}
		}
		q := newRequests(make([]uint16, 3), "", "", "")
		(&ownerCall{batch: forwarding{requests: q}, requests: []inFlight{{i: 0}, {i: 1}, {i: 2}}, node: "n2", hopsLeft: maxHops}).read(b)
		if len(q.done) != 3 {
			t.Fatalf("%d results for 3 requests", len(q.done))
		}
	})
}

// A forwarded payload is either rejected or decoded into requests with valid slots.
func FuzzQuestions(f *testing.F) {
	q := binary.AppendUvarint(binary.AppendUvarint(nil, 16383), 300)
	f.Add(append(append(q, 1), 'x'))
	f.Add([]byte{255, 255, 255})
	f.Fuzz(func(t *testing.T, b []byte) {
		var buf callBuffers
		if !buf.read(b) {
			return
		}
		if len(buf.headers) == 0 || len(buf.headers) != len(buf.bodies) {
			t.Fatalf("%d headers and %d bodies from %x", len(buf.headers), len(buf.bodies), b)
		}
		for _, q := range buf.headers {
			if q.slot >= slots {
				t.Fatalf("%+v of %x", q, b)
			}
		}
	})
}
