package decide

import (
	"context"

	"github.com/rlserver/rlserver/limit"
	"github.com/rlserver/rlserver/policy"
)

// beginClientCall validates about, stores it in c.about with the current time and the client's record,
// and returns the policies.
func (c *blockingCall) beginClientCall(about *policy.Request) (*policy.View, error) {
	e := c.p.e
	if err := e.validateCheck(&c.about, about, limit.Request{}); err != nil {
		return nil, err
	}
	// A starting node may not know all policies yet.
	if err := e.Ready(); err != nil {
		return nil, err
	}
	c.about.Now = e.cfg.Clock()
	view, err := e.Policies()
	if err == nil {
		_, err = Identify(view, &c.about)
	}
	return view, err
}

// runBatch is like run for work that has no fallback. It calls start, and waits for the requests that
// start has queued for other nodes. req must be a peek unless the work can change a bucket.
func (c *blockingCall) runBatch(ctx context.Context, req limit.Request, start func(now int64) (queued bool, err error)) error {
	_, err := c.run(ctx, req,
		func(now int64) (*Result, Pending, error) {
			if queued, err := start(now); !queued {
				return &c.p.result, nil, err
			}
			return nil, queuedBatch{c.p}, nil
		},
		func(int64) (*Result, error) { return nil, c.p.e.SlotLost() })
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
