package decide

import (
	"cmp"
	"context"
	"encoding/hex"
	"fmt"

	"github.com/rlserver/rlserver/internal/base/topk"
	"github.com/rlserver/rlserver/internal/base/wire"
	"github.com/rlserver/rlserver/internal/base/yield"
	"github.com/rlserver/rlserver/internal/report/activity"
	"github.com/rlserver/rlserver/policy"
)

// A page of ListUsage ends once it has usagePage buckets, or after scansPerPage requests to owners.
const (
	usagePage    = 1000
	scansPerPage = 64
)

// listing is the memory for one page. Pages share it, because each garbage collection delays decisions.
type listing struct {
	buckets []policy.Ask
	peeks   []policyPeek
}

// ListUsage returns one page of the used buckets of a policy or a shared bucket, from all nodes and in
// no particular order. If a policy shares its buckets, they are all listed. cursor is "" for the first
// page. A bucket that is in use throughout appears on exactly one page, or else a page fails.
func (e *Engine) ListUsage(ctx context.Context, name, cursor string) (activity.UsagePage, error) {
	return e.list(ctx, opScan, name, cursor)
}

// ListPrevious is like ListUsage, for the buckets that were used in their previous window. Each has Previous.
// A bucket has a second row for an earlier window that is still held.
func (e *Engine) ListPrevious(ctx context.Context, name, cursor string) (activity.UsagePage, error) {
	return e.list(ctx, opScanPrevious, name, cursor)
}

func (e *Engine) list(ctx context.Context, op byte, name, cursor string) (page activity.UsagePage, err error) {
	at, err := parseCursor(cursor)
	if err != nil {
		return page, err
	}
	plans, err := e.plansOf(name)
	if err != nil {
		return page, err
	}
	previous := op == opScanPrevious
	if previous && !policy.KeepsPrevious(plans.First.Spec) {
		return page, errorf(activity.ErrNoBuckets,
			"%s keeps no previous window: that needs ALGO fixed-window and a WINDOW of 1d or more", Quote([]byte(name)))
	}
	l, reused := e.listings.Get().(*listing)
	if !reused {
		l = new(listing)
	}
	defer e.listings.Put(l)
	l.buckets = l.buckets[:0]
	for scans := 0; scans < scansPerPage && len(l.buckets) < usagePage && !at.done(); scans++ {
		if l.buckets, at, err = e.scanOwner(ctx, op, at, plans.First.KeyPrefix(), l.buckets); err != nil {
			return page, err
		}
	}
	if !at.done() {
		page.Next = hex.EncodeToString(at.append(nil))
	}
	page.Usage, err = e.usageOf(ctx, plans, l, previous)
	return page, err
}

func parseCursor(text string) (at scanCursor, err error) {
	if text == "" {
		return at, nil
	}
	raw, err := hex.DecodeString(text)
	r := wire.NewReader(raw)
	if at = readCursor(&r); err != nil || r.End() != nil || at.done() {
		return at, errorf(activity.ErrCursor, "from must be the next of the previous page, got %s", Quote([]byte(text)))
	}
	return at, nil
}

// scanOwner appends the next buckets with the prefix to all. It asks the owner of the cursor's slot.
func (e *Engine) scanOwner(
	ctx context.Context, op byte, at scanCursor, prefix string, all []policy.Ask,
) (_ []policy.Ask, next scanCursor, err error) {
	reply, err := e.askOwner(ctx, at.slot, scanRequest(op, at, prefix))
	if err == nil {
		return readScanned(reply, all)
	}
	if isUnknownOperation(err) {
		what := "usage"
		if op == opScanPrevious {
			what = "previous windows"
		}
		err = fmt.Errorf("it runs a release that cannot list %s; upgrade all nodes first (%w)", what, err)
	}
	return nil, at, fmt.Errorf("cannot list slot %d of node %s: %w", at.slot, e.cfg.Ownership.Owner(at.slot), err)
}

// askOwner returns the confirmed reply to a request that only reads. The slot's owner may be this node.
func (e *Engine) askOwner(ctx context.Context, slot uint16, request []byte) (reply []byte, err error) {
	if e.cfg.Forwarding == nil || e.Serves(slot) {
		var f ForwardedCall
		e.BeginForwarded(&f, 1, e.cfg.Clock())
		f.background = new(yield.Slice)
		if reply, err = f.Execute(nil, request); err == nil && !f.Confirmed() {
			return nil, ErrUsageLost
		}
		return reply, err
	}
	c := e.beginCall()
	defer c.end()
	r := c.p.newRequest(request[0], &policy.Ask{Slot: slot}, checkOptions{})
	r.data = append(r.data[:0], request...)
	c.p.queue.add(r)
	if !c.wait(ctx, queuedBatch{c.p}) {
		return nil, ctx.Err()
	}
	return r.reply, r.err
}

// usageOf reads scanned buckets as Engine.Usage does, and leaves out those that are unused by now.
func (e *Engine) usageOf(ctx context.Context, plans *plans, l *listing, previous bool) ([]activity.Usage, error) {
	c := e.beginCall()
	defer c.end()
	q := c.p.emptyUsageQuery()
	q.x.readPrevious = previous
	var slice yield.Slice
	l.peeks = l.peeks[:0]
	for i := range l.buckets {
		slice.Check()
		l.peeks = append(l.peeks, plans.peek(&l.buckets[i]))
	}
	q.x.peeks, q.x.background = l.peeks, &slice
	all, err := c.readUsage(ctx, q)
	if err != nil {
		return nil, err
	}
	rows := make([]activity.Usage, 0, len(all))
	for i, u := range all {
		slice.Check()
		if previous && u.Previous == nil || !previous && u.Used == 0 {
			continue
		}
		described := describeBucket(topk.Key{Key: string(l.buckets[i].Key)})
		row := activity.Usage{
			Bucket: described.Bucket, Client: described.Client, Policy: cmp.Or(u.plan, u.Rule.Name),
			Limit: u.Limit, Used: u.Used, Remaining: u.Remaining, ResetMS: u.ResetMS, Granted: u.Granted,
			Period: u.Period,
		}
		if !previous {
			rows = append(rows, row)
		}
		for _, w := range u.ended {
			row.Policy, row.Previous = plans.nameOf(&w), windowOf(w)
			rows = append(rows, row)
		}
	}
	return rows, nil
}
