package commands

import (
	"github.com/rlserver/rlserver/internal/decide"
	"github.com/rlserver/rlserver/resp"
)

// This file forwards the commands that act on a bucket without deciding, such as
// RL.INSPECT and TTL. Package decide forwards decisions, refunds and resets.

// notOwnerError is what a command's handler returns if another node owns the command's slot.
// Call.run then redirects the client or forwards the command to that node.
type notOwnerError struct{ decide.Target }

// Error implements error.
func (e *notOwnerError) Error() string { return decide.NotServed(e.Slot).Error() }

// requireOwner returns nil if this node may execute the running command on the slot of key. Like
// requireLocal, it returns a *notOwnerError if the command must be forwarded or redirected.
func (c *Call) requireOwner(key []byte) error {
	return c.requireLocal(decide.Target{Slot: c.d.cfg.Ownership.Slot(key)})
}

// requireLocal returns nil if this node may execute the running command on the target's slot. It
// returns a *notOwnerError if the command must be forwarded or redirected, and decide.ErrSlotLost if
// the command has already run but this node lost the slot before it sent the reply.
func (c *Call) requireLocal(target decide.Target) error {
	if c.slotLost {
		return decide.ErrSlotLost
	}
	_, local, err := c.pipeline.Locate(target.Slot)
	if err == nil && !local {
		return &notOwnerError{target}
	}
	return err
}

// deferredReply is a command that replies when its forwarded requests are complete.
type deferredReply struct {
	c     *Call
	entry *entry
	reply func() error
}

// afterForwarding postpones the running command's reply until the requests that it has queued for
// other nodes are complete. It then calls reply, which writes the reply or returns an error.
func (c *Call) afterForwarding(reply func() error) { c.S.Defer(&deferredReply{c, c.entry, reply}) }

// startAndReply calls start and then reply. If start has queued requests for other nodes, reply runs
// when they are complete.
func (c *Call) startAndReply(start func(now int64) (queued bool, err error), reply func() error) error {
	switch queued, err := start(c.Now); {
	case err != nil:
		return err
	case !queued:
		return reply()
	}
	c.afterForwarding(reply)
	return nil
}

// Start implements resp.Pending. It sends the pipeline's queued requests to the owners of their
// slots, and calls wake as Pipeline.Send describes.
func (d *deferredReply) Start(wake func()) { d.c.pipeline.Send(wake) }

// Finish implements resp.Pending. It writes the reply of the forwarded command, or its error.
func (d *deferredReply) Finish(_ *resp.Session, w *resp.Writer, now int64) {
	d.c.resume(d.entry, w, now)
	if err := d.reply(); err != nil {
		d.c.fail(err)
	}
}

// enqueueRemote queues a command for the owner of the target's slot. args is the running command,
// reduced to one key if it has several.
func (c *Call) enqueueRemote(target decide.Target, proto int, args [][]byte) *decide.CommandReply {
	command := decide.Command{Proto: proto, Category: string(c.entry.Category), Args: args, Target: target}
	return c.pipeline.ForwardCommand(&command, nil)
}

// forward sends args, a form of the running command with one key, to the owner of the target's slot.
// The client gets that node's reply unchanged.
func (c *Call) forward(target decide.Target, args [][]byte) {
	r := c.enqueueRemote(target, c.S.Proto(), args)
	c.afterForwarding(func() error {
		reply, err := r.RESP()
		c.W.Raw(reply)
		return err
	})
}

const errSomeKeys = replyError("TRYAGAIN the owners of some keys are unavailable; the command was executed for the other keys")

// countRemoteKeys runs EXISTS if other nodes own some of its keys. It forwards one command for each of
// those, so that every key sees the pipeline's commands in order.
func (c *Call) countRemoteKeys(keys [][]byte) {
	var n int64
	var remote []*decide.CommandReply
	for _, key := range keys {
		target := decide.Target{Slot: c.d.cfg.Ownership.Slot(key)}
		if c.requireLocal(target) == nil {
			n += bit(c.exists(key))
		} else {
			remote = append(remote, c.enqueueRemote(target, 2, [][]byte{[]byte(c.entry.fullName), key}))
		}
	}
	c.afterForwarding(func() error {
		for _, r := range remote {
			done, err := r.Bool()
			if err != nil {
				return errSomeKeys
			}
			n += bit(done)
		}
		c.W.Int(n)
		return nil
	})
}
