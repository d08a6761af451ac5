package resp_test

import (
	"fmt"
	"slices"
	"strconv"
	"strings"

	"pgregory.net/rapid"

	"github.com/rlserver/rlserver/resp"
)

// handler is a minimal Handler for testing sessions. Commands that also exist in Redis reply as
// Redis does.
type handler struct {
	lost     map[uint16]bool // slots that Settle reports as lost
	settled  [][]resp.Decided
	early    [][]resp.Decided // the calls of Settle before deferred commands start
	waits    []*wait
	atOnce   bool            // DEFER replies immediately instead of deferring
	deferred []*wait         // deferred commands in the order they were started
	order    func(n int) int // picks which of n deferred commands wakes next; nil picks the last
	answered int             // number of finished DEFER commands
	open     func(*resp.Session)
	onSettle func()
	replace  func(*resp.Writer)
	maxBig   int      // maximum reply size of BIG; 0 means unlimited
	trace    []string // commands and lock events, recorded from the first ISOLATE
	foresee  func(words [][]byte)
	record   func(args [][]byte) // if set, it gets every command, and none is run
}

func (h *handler) Foresee(_ *resp.Session, words [][]byte) {
	if h.foresee != nil {
		h.foresee(words)
	}
}

func (h *handler) Open(s *resp.Session) {
	s.Authenticated = true
	if h.open != nil {
		h.open(s)
	}
}

func (h *handler) Command(s *resp.Session, w *resp.Writer, args [][]byte, _ int64) {
	if h.record != nil {
		h.record(args)
		w.Simple("OK")
		return
	}
	name := strings.ToUpper(string(args[0]))
	control := slices.Contains([]string{"MULTI", "EXEC", "DISCARD", "RESET", "QUIT"}, name)
	if s.InMulti() && !control {
		if !known(name) {
			s.MarkDirty()
			unknown(w, args)
			return
		}
		s.Queue(w, args)
		return
	}
	h.run(s, w, name, args)
}

func known(name string) bool {
	return slices.Contains([]string{"PING", "ECHO", "AUTH", "HELLO", "CLIENT", "DECIDE", "WAIT", "DEFER", "COUNT", "BOOM", "BIG", "NULL", "KILLME", "ISOLATE"}, name)
}

func (h *handler) run(s *resp.Session, w *resp.Writer, name string, args [][]byte) {
	if need := map[string]int{"HELLO": 2, "CLIENT": 3, "BIG": 2, "WAIT": 2, "DEFER": 2}[name]; len(args) < need {
		w.Error("ERR too few arguments")
		return
	}
	if h.trace != nil {
		h.trace = append(h.trace, name)
	}
	switch name {
	case "ISOLATE":
		h.trace = append(h.trace, "isolated")
		s.Isolate(func() { h.trace = append(h.trace, "released") })
		w.Simple("OK")
	case "PING":
		w.Simple("PONG")
	case "ECHO":
		if len(args) != 2 {
			w.Error("ERR wrong number of arguments for 'echo' command")
			return
		}
		w.Bulk(args[1])
	case "QUIT":
		w.Simple("OK")
		s.Close()
	case "KILLME":
		w.Simple("OK")
		s.Close()
	case "MULTI":
		s.Multi(w)
	case "EXEC":
		s.Exec(w)
	case "DISCARD":
		s.Discard(w)
	case "RESET":
		s.Abandon()
		w.Simple("RESET")
	case "AUTH": // "AUTH nobody" logs out; any other AUTH succeeds
		s.Authenticated = len(args) != 2 || string(args[1]) != "nobody"
		w.Simple("OK")
	case "HELLO":
		s.SetProto(number(args[1]))
		w.Map(1)
		w.BulkString("proto")
		w.Int(int64(w.Proto()))
	case "CLIENT": // CLIENT REPLY ON|OFF|SKIP sets which replies are sent
		switch strings.ToUpper(string(args[2])) {
		case "ON":
			s.Unmute()
			w.Simple("OK")
		case "OFF":
			s.Reply = resp.ReplyOff
		case "SKIP":
			if s.Reply == resp.ReplyOn {
				s.Reply = resp.ReplySkip
			}
		}
	case "NULL":
		w.Null()
	case "BIG":
		n := number(args[1])
		if h.maxBig > 0 {
			n = min(n, h.maxBig)
		}
		w.BulkString(strings.Repeat("x", n))
	case "DECIDE": // DECIDE slot [slot ...] makes its reply depend on owning each slot
		w.Array(len(args) - 1)
		for _, arg := range args[1:] {
			s.Decided(uint16(number(arg)), 7, false)
			w.Int(int64(number(arg)))
		}
	case "WAIT": // WAIT text [slot] waits, then echoes text; it calls Decided before and after
		p := &wait{text: string(args[1]), again: len(args) > 3}
		if len(args) > 2 {
			p.slot = uint16(number(args[2]))
			s.Decided(p.slot, 7, false)
		}
		h.waits = append(h.waits, p)
		s.Wait(p)
	case "DEFER": // DEFER text [slot [again|boom]] is like WAIT but uses Session.Defer
		p := &wait{text: string(args[1]), h: h, deferred: true}
		if len(args) > 2 {
			p.slot = uint16(number(args[2]))
			s.Decided(p.slot, 7, false)
		}
		if len(args) > 3 {
			p.again, p.panics = string(args[3]) == "again", string(args[3]) == "boom"
		}
		if h.atOnce {
			p.again = false
			p.Finish(s, w, 1)
			return
		}
		s.Defer(p)
	case "COUNT": // waits for earlier DEFER commands and returns their number
		if s.Barrier() {
			s.AfterDeferred()
			return
		}
		w.Int(int64(h.answered))
	case "BOOM":
		s.Decided(1, 7, false)
		w.Array(2)
		w.Simple("secret")
		panic("secret")
	default:
		unknown(w, args)
	}
}

func unknown(w *resp.Writer, args [][]byte) {
	var rest strings.Builder
	for _, arg := range args[1:] {
		fmt.Fprintf(&rest, "'%s' ", arg)
	}
	w.Error("ERR unknown command '" + string(args[0]) + "', with args beginning with: " + rest.String())
}

func (h *handler) Settle(s *resp.Session, decided []resp.Decided) {
	if h.onSettle != nil {
		h.onSettle()
	}
	if s.Barrier() {
		h.early = append(h.early, slices.Clone(decided))
		return
	}
	for i := range decided {
		decided[i].Lost = h.lost[decided[i].Slot]
	}
	h.settled = append(h.settled, slices.Clone(decided))
}

func (h *handler) Replace(_ *resp.Session, w *resp.Writer, args [][]byte, _ int64) {
	if h.replace != nil {
		h.replace(w)
		return
	}
	words := make([]string, len(args))
	for i, arg := range args {
		words[i] = string(arg)
	}
	w.Simple("lost " + strings.Join(words, " "))
}

// wait is the Pending of the test commands WAIT and DEFER.
type wait struct {
	text   string
	slot   uint16
	again  bool // the first Finish waits again instead of replying
	panics bool // Finish panics
	wake   func()

	h        *handler
	deferred bool // the command used Defer, not Wait
}

func (p *wait) Start(wake func()) {
	p.wake = wake
	if p.deferred {
		p.h.deferred = append(p.h.deferred, p)
	}
}

func (p *wait) Finish(s *resp.Session, w *resp.Writer, _ int64) {
	if p.again {
		p.again = false
		if p.deferred && p.slot == 1 {
			s.Defer(p)
		} else { // a deferred command may also call Wait to wait again
			s.Wait(p)
		}
		return
	}
	if p.slot != 0 {
		s.Decided(p.slot, 7, false)
	}
	if !p.deferred {
		w.BulkString(p.text)
		return
	}
	p.h.answered++
	w.Array(2)
	w.BulkString(p.text)
	if p.panics {
		panic("secret")
	}
	w.Null()
}

// wakeAll wakes all started deferred commands or, if there are none, the waiting command.
func (h *handler) wakeAll() {
	if len(h.deferred) == 0 && len(h.waits) > 0 {
		h.waits[len(h.waits)-1].wake()
	}
	for n := len(h.deferred); n > 0; n-- {
		i := n - 1
		if h.order != nil {
			i = h.order(n)
		}
		h.deferred[i].wake()
		h.deferred = slices.Delete(h.deferred, i, i+1)
	}
}

// number parses a non-negative integer. It returns 0 for invalid input.
func number(b []byte) int {
	n, err := strconv.Atoi(string(b))
	if err != nil || n < 0 {
		return 0
	}
	return n
}

// client drives a session in tests and records its panics and peak memory.
type client struct {
	*resp.Session

	tb            rapid.TB
	handler       *handler
	lim           resp.Limits
	panics        []any
	peakFootprint int // largest Footprint seen
}

func newClient(tb rapid.TB, h *handler, change ...func(*resp.Limits)) *client {
	tb.Helper()
	c := &client{tb: tb, handler: h, lim: resp.DefaultLimits()}
	for _, f := range change {
		f(&c.lim)
	}
	if err := c.lim.Validate(); err != nil {
		tb.Fatal(err)
	}
	events := &resp.Events{Panic: func(value any, stack []byte) {
		if len(stack) == 0 {
			tb.Error("a panic without a stack")
		}
		c.panics = append(c.panics, value)
	}}
	c.Session = resp.NewSession(resp.ClientInfo{ID: 1}, h, &c.lim, events)
	return c
}

// send feeds the pieces to the session one by one, and returns all output and the last status. It
// wakes waiting commands immediately.
func (c *client) send(pieces ...string) (string, resp.Status) {
	c.tb.Helper()
	var out strings.Builder
	status := resp.StatusRead
	for _, piece := range pieces {
		for piece != "" && status != resp.StatusClose {
			n := copy(c.Buffer(), piece)
			c.Received(n)
			piece = piece[n:]
			status = c.process(&out)
		}
	}
	return out.String(), status
}

func (c *client) process(out *strings.Builder) resp.Status {
	for {
		status := c.Process(1)
		c.peakFootprint = max(c.peakFootprint, c.Footprint())
		out.Write(c.Output())
		c.Sent(len(c.Output()))
		switch status {
		case resp.StatusRead, resp.StatusClose:
			return status
		case resp.StatusWait:
			woken := 0
			c.Start(func() { woken++ })
			c.handler.wakeAll()
			if woken != 1 {
				c.tb.Errorf("woken %d times", woken)
			}
		case resp.StatusFlush:
		}
	}
}

// bytewise splits s into one-byte strings.
func bytewise(s string) []string {
	pieces := make([]string, len(s))
	for i := range pieces {
		pieces[i] = s[i : i+1]
	}
	return pieces
}

// command encodes words as a RESP array of bulk strings.
func command(words ...string) string {
	var b strings.Builder
	fmt.Fprintf(&b, "*%d\r\n", len(words))
	for _, word := range words {
		fmt.Fprintf(&b, "$%d\r\n%s\r\n", len(word), word)
	}
	return b.String()
}

// check fails the test if a session's output or status differs from the expected value.
func check(tb rapid.TB, gotOut string, gotStatus resp.Status, out string, status resp.Status) {
	tb.Helper()
	if gotOut != out || gotStatus != status {
		tb.Errorf("reply %s, status %d; want %s, status %d", short(gotOut), gotStatus, short(out), status)
	}
}

// short quotes s for a failure message, truncated to 300 bytes.
func short(s string) string {
	const maxLen = 300
	if len(s) > maxLen {
		return fmt.Sprintf("%q... (%d bytes)", s[:maxLen], len(s))
	}
	return strconv.Quote(s)
}
