package commands

import (
	"github.com/rlserver/rlserver/internal/decide"
	"github.com/rlserver/rlserver/internal/ops/buckets"
	"github.com/rlserver/rlserver/limit"
	"github.com/rlserver/rlserver/resp"
)

func allowCommand() Command {
	return Command{
		Name: "rl.allow", Group: GroupDecision, Since: "0.1.0",
		Summary:    "Decides whether a request is allowed, and charges its cost to the key's bucket.",
		Complexity: "O(log n) in the keys of one slot; sliding-log: also O(log m) in its entries",
		Flags:      FlagWrite | FlagFast, Keys: oneKey(), Category: CategoryDecide,
		Args:  allowForm.declare(),
		Reply: "array of 5 integers: allowed, limit, remaining, wait_ms, reset_ms",
		Help: append(fieldHelp(decide.FieldsOf(decide.InAllow)),
			"Each limit needs its own key, such as login:192.0.2.7 and api:192.0.2.7. A key has one bucket, so if it is asked with two limits, neither holds.",
			"concurrency: at most limit units are in use at once. It needs ID, and window is the lease that each call renews. wait_ms is an upper bound, because a holder may end earlier.",
			"allowed: 1 or 0. limit: the capacity. remaining: the whole units available now.",
			"wait_ms of a denial: the time until the same request is allowed, or -1 if the cost exceeds the capacity.",
			"wait_ms of an allowed request: 0, or with leaky-bucket the time to wait before proceeding.",
			"reset_ms: the time until the bucket is full. Both times are rounded up.",
			"A denial is a normal reply, never an error, and charges nothing.",
		),
		Run: runAllow,
	}
}

func runAllow(c *Call) error {
	key, limitWords := c.Args[1], c.Args[2:]
	if c.lastLimit.is(limitWords) && decide.ValidateKey("key", key, c.d.cfg.MaxKey) == nil {
		return c.allow(key, &c.lastLimit.spec, &limit.Request{Cost: 1}, writeAllow)
	}
	c.allowArgs = decide.Request{}
	r, req := c.reader(), &c.allowArgs
	r.request(allowForm, req)
	if r.end() != nil {
		r.refusePolicy()
		return r.err
	}
	spec, err := c.d.engine.Spec(req.Spec.Algorithm, req.Spec.Limit, req.Spec.Window, req.Spec.Burst)
	if err != nil {
		return err
	}
	if req.Pauses {
		return c.pauseKey(req, &spec)
	}
	if err := req.Charge.Check(); err != nil {
		return err
	}
	if !r.hasOptions() {
		c.lastLimit.set(limitWords, spec)
	}
	return c.allow(req.About.Client, &spec, &req.Charge, writeAllow)
}

func (c *Call) pauseKey(req *decide.Request, spec *limit.Spec) error {
	if err := req.ValidatePause(); err != nil {
		return err
	}
	if req.Pause == 0 {
		req.Charge = buckets.NoPause()
		return c.allow(req.About.Client, spec, &req.Charge, writeAllow)
	}
	op := c.d.buckets.NewPause(req.About.Client, *spec, req.Pause)
	return c.askOne(op, func() error {
		writeDecision(c.W, 5, &op.Decision)
		return nil
	})
}

func writeAllow(c *Call, result *decide.Result) { writeDecision(c.W, 5, &result.Decision) }

// writeDecision opens an array of n elements, and writes d as the first five.
func writeDecision(w *resp.Writer, n int, d *limit.Decision) {
	w.Array(n)
	w.Int(d.Allowed)
	w.Int(d.Limit)
	w.Int(d.Remaining)
	w.Int(d.WaitMS)
	w.Int(d.ResetMS)
}
