package decide

import (
	"context"
	"slices"

	"github.com/rlserver/rlserver/decide/owner"
	"github.com/rlserver/rlserver/internal/base/yield"
	"github.com/rlserver/rlserver/limit"
)

// Ask executes operations on the owners of their buckets, in their order within each slot. They use neither the denial
// cache nor the fallback. If Ask has queued any for other nodes, the caller must complete Send before it reads an
// owner.Outcome. After an error, nothing was executed or queued.
func (p *Pipeline) Ask(now int64, ops ...owner.Operation) (queued bool, err error) {
	return p.ask(now, ops, nil)
}

func (p *Pipeline) ask(now int64, ops []owner.Operation, background *yield.Slice) (queued bool, err error) {
	if err := p.locateOperations(ops); err != nil {
		return false, err
	}
	store := &owner.Store{Node: &p.e.node, Background: background}
	store.UseSlot = func(slot uint16) bool {
		_, local, _ := p.locate(slot)
		return local
	}
	for _, op := range ops {
		background.Check()
		if op.Result().Local {
			p.avoidDeadlock(op.Target().Ref.Slot)
			store.Buckets = p.access
			setResult(op, store.Run(op, now))
			continue
		}
		p.queue.beginTask()
		r := p.queue.others.next().carry(p.e, op, &p.queue)
		r.sent = now
		p.queue.add(r)
		queued = true
	}
	return queued, nil
}

// locateOperations sets Outcome.Local. It locates the slot of consecutive operations once, so they reach one node.
func (p *Pipeline) locateOperations(ops []owner.Operation) (err error) {
	var local bool
	for i, op := range ops {
		if slot := op.Target().Ref.Slot; i == 0 || slot != ops[i-1].Target().Ref.Slot {
			if _, local, err = p.locate(slot); err == nil && !local {
				err = p.beforeForward()
			}
		}
		if err != nil {
			return err
		}
		op.Result().Local = local
	}
	return nil
}

// carry makes r the request for op, and returns r.
func (r *ownerRequest) carry(e *Engine, op owner.Operation, next continuation) *ownerRequest {
	bucket := &op.Target().Ref
	r.exchange = exchange{e: e, next: next, operation: op, slot: bucket.Slot}
	r.reset(checkOptions{charges: owner.EffectOf(op) != owner.NoChange})
	r.add(noPolicy, bucket, 0)
	r.ownKey(&r.buckets[0])
	r.data = owner.AppendRequest(r.data[:0], op)
	return r
}

func setResult(op owner.Operation, cause error) {
	result := op.Result()
	result.Cause = cause
	result.Err = operationError(cause, result.Local)
}

// Ask is like Pipeline.Ask, but waits and confirms as Allow does. After an error, the caller must no longer
// use the operations, because a reply may still arrive for them.
func (e *Engine) Ask(ctx context.Context, ops ...owner.Operation) error {
	c := e.beginCall()
	defer c.end()
	var req limit.Request // decides what a canceled call reports
	if slices.ContainsFunc(ops, func(op owner.Operation) bool { return owner.EffectOf(op) != owner.NoChange }) {
		req.Cost = 1
	}
	_, err := c.run(ctx, req,
		func(now int64) (*Result, Pending, error) {
			if queued, err := c.p.ask(now, ops, new(yield.Slice)); !queued {
				return &c.p.result, nil, err
			}
			return nil, queuedBatch{c.p}, nil
		},
		func(int64) (*Result, error) { return nil, e.SlotLost() })
	return err
}

// queuedBatch waits for the queued requests of a Pipeline.
type queuedBatch struct{ p *Pipeline }

// Blocks implements Pending. It returns false, because the requests wait at no gate.
func (queuedBatch) Blocks() bool { return false }

// Start implements Pending. It sends the requests.
func (b queuedBatch) Start(wake func()) { b.p.Send(wake) }

// Finish implements Pending. Its result has no meaning, because the caller reads the replies.
func (b queuedBatch) Finish(int64) (*Result, Pending, error) { return &b.p.result, nil, nil }
