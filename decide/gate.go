package decide

import (
	"math"
	"sync"

	"github.com/rlserver/rlserver/limit"
)

// gate limits how many requests reach the owner after a cached denial expires. All denied clients
// retry at that moment, and the owner would deny most of them again. So one request passes, and the
// rest wait for its reply and then check the cache again. A gate is only an optimization: decisions
// are correct without it.
type gate struct {
	mu      sync.Mutex
	permits int64 // requests that may still be sent before the next reply
	waiters []func()
}

// maxGateWait is the longest time that a request waits at a gate for the reply to another request,
// before it is forwarded itself. It is a fifth of the timeout of a forwarded request.
const maxGateWait = 20 * millisecond

// closed reports whether another request must wait instead of being forwarded. Each forwarded
// request takes one permit when it is sent. queued is the number of requests that have passed the
// gate, but have not been sent and so have not taken their permits.
func (g *gate) closed(queued int64) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.permits <= queued
}

func (g *gate) takePermit() {
	g.mu.Lock()
	g.permits--
	g.mu.Unlock()
}

// reopen wakes all waiting requests after the bucket's owner has replied with d. It sets how many
// requests may be forwarded next: as many as the bucket could still allow, plus one. After an
// error, all requests may be forwarded.
func (g *gate) reopen(req limit.Request, d limit.Decision, err error) {
	permits := int64(math.MaxInt64)
	if err == nil {
		permits = 1
		if d.Allowed > 0 {
			permits += d.Remaining / max(unitsNeeded(req), 1)
		}
	}
	g.mu.Lock()
	waiters := g.waiters
	g.permits, g.waiters = permits, nil
	g.mu.Unlock()
	for _, wake := range waiters {
		wake()
	}
}

// wait calls wake when the next reply from the bucket's owner reopens the gate, or at once if
// another request may still be forwarded.
func (g *gate) wait(wake func()) {
	g.mu.Lock()
	open := g.permits > 0
	if !open {
		g.waiters = append(g.waiters, wake)
	}
	g.mu.Unlock()
	if open {
		wake()
	}
}

// mustWait reports whether the current request has to wait at g for the reply to an earlier
// request, instead of being forwarded. g may be nil. A transaction never waits, because other
// clients' commands would run in the middle of it.
func (p *Pipeline) mustWait(g *gate, now int64) bool {
	return g != nil && now >= p.skipGateUntil && !p.caller.InExec() && g.closed(p.queue.queuedAt(g))
}

// waitAtGate returns a Pending that delays a request until a reply from the bucket's owner reopens
// g, but at most until 20 ms (maxGateWait) after arrived. It then calls resume to decide the
// request.
func (p *Pipeline) waitAtGate(g *gate, arrived int64, resume func(now int64) (*Result, Pending)) Pending {
	return &gateWait{p: p, gate: g, deadline: arrived + maxGateWait, resume: resume}
}

type gateWait struct {
	p        *Pipeline
	gate     *gate
	deadline int64
	resume   func(now int64) (*Result, Pending)
}

// Blocks implements Pending. Later requests wait too, so that they cannot overtake this one.
func (*gateWait) Blocks() bool { return true }

// Start implements Pending. It calls wake once: at the deadline, or earlier if the gate (which
// holds back requests for a recently denied bucket) reopens.
func (w *gateWait) Start(wake func()) {
	wake = sync.OnceFunc(wake)
	w.gate.wait(wake)
	cfg := &w.p.e.cfg
	cfg.After(w.deadline-cfg.Clock(), wake)
}

// Finish implements Pending: it resumes the delayed request. If the wait timed out, the pipeline's
// requests wait at no gate for the next 20 ms (maxGateWait). Otherwise a slow owner could delay the
// pipeline that long for each of its keys.
func (w *gateWait) Finish(now int64) (*Result, Pending, error) {
	if now >= w.deadline {
		w.p.skipGateUntil = now + maxGateWait
	}
	result, pending := w.resume(now)
	return result, pending, nil
}
