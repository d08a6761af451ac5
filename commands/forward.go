package commands

import (
	"slices"
	"strings"

	"github.com/rlserver/rlserver/decide"
	"github.com/rlserver/rlserver/decide/owner"
	"github.com/rlserver/rlserver/resp"
	"github.com/rlserver/rlserver/state"
)

// ask executes operations on the owners of their buckets, and then calls reply, which writes the reply or returns
// an error. If other nodes own buckets, reply runs when those have answered, and c.Args is no longer valid.
func (c *Call) ask(reply func() error, ops ...owner.Operation) error {
	if c.slotLost {
		return decide.ErrSlotLost
	}
	switch queued, err := c.pipeline.Ask(c.Now, ops...); {
	case err != nil:
		return err
	case !queued:
		return reply()
	}
	c.S.Defer(&deferredReply{c, c.entry, c.pipeline.Send, reply})
	return nil
}

// askOne is ask for one operation. It calls write unless that has failed.
func (c *Call) askOne(op owner.Operation, write func() error) error {
	return c.ask(func() error {
		if err := op.Result().Err; err != nil {
			return err
		}
		return write()
	}, op)
}

// replyTo returns the running command's reply to work that begin starts, and that calls done once.
func replyTo[T any](c *Call, begin func(done func(T, error)), reply func(T, error) error) *deferredReply {
	var result T
	var failure error
	start := func(wake func()) {
		begin(func(r T, err error) {
			result, failure = r, err
			wake()
		})
	}
	return &deferredReply{c, c.entry, start, func() error { return reply(result, failure) }}
}

// deferredReply is a postponed reply. The session calls start, and after that has called wake, reply.
type deferredReply struct {
	c     *Call
	entry *entry
	start func(wake func())
	reply func() error
}

// Start implements resp.Pending.
func (d *deferredReply) Start(wake func()) { d.start(wake) }

// Finish implements resp.Pending. It writes the command's reply, or its error.
func (d *deferredReply) Finish(_ *resp.Session, w *resp.Writer, now int64) {
	d.c.resume(d.entry, w, now)
	if err := d.reply(); err != nil {
		d.c.fail(err)
	}
}

// redirect returns a MOVED error if all keys of the command are in one slot, and another node owns
// that slot. It returns nil, so that the command is forwarded instead, in these cases:
//
//   - --redirect is off, or the owner has no known address.
//   - EXEC is running. Its commands were checked when they were queued.
//   - A policy selects the slot. A client would mistake that slot for the key's slot.
func (c *Call) redirect(e *entry, args [][]byte) error {
	if c.d.cfg.Redirect == nil || c.S.InExec() || e.usesPolicy(args) {
		return nil
	}
	keys := e.bucketKeys(args)
	if len(keys) == 0 {
		return nil
	}
	slot := state.Slot(keys[0])
	other := func(key []byte) bool { return state.Slot(key) != slot }
	if slices.ContainsFunc(keys[1:], other) || c.d.engine.Serves(slot) {
		return nil
	}
	addr := c.d.cfg.Redirect(slot)
	if addr == "" {
		return nil
	}
	return errorCode("MOVED", "%d %s", slot, strings.NewReplacer("[", "", "]", "").Replace(addr))
}

// usesPolicy reports whether the command, with these arguments, acts on buckets of policies.
func (e *entry) usesPolicy(args [][]byte) bool {
	if e.Flags&flagScopes != 0 {
		return true
	}
	named := func(a Arg) bool { return a.Token == "POLICY" }
	return slices.ContainsFunc(e.Args, named) && len(args) > -e.arity
}
