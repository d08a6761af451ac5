package admission

import (
	"context"
	"sync/atomic"

	"github.com/rlserver/rlserver/client"
	"github.com/rlserver/rlserver/internal/request/attrcost"
)

// Ticket holds the reservation of one rule while the handler runs.
type Ticket struct {
	rule        *Rule
	reservation *client.Reservation
	outer       *Ticket               // ticket of the next enclosing rule with HandlerCost, or nil
	cost        atomic.Pointer[int64] // final cost; if nil or negative, the estimate stays charged
}

type ticketKey struct{}

// innermost returns the ticket of the innermost rule with HandlerCost, or nil.
func innermost(ctx context.Context) *Ticket {
	t, _ := ctx.Value(ticketKey{}).(*Ticket)
	return t
}

// Context returns ctx with t attached, so that the handler can call SetCost. If the rule does not
// have HandlerCost, it returns ctx unchanged.
func (t *Ticket) Context(ctx context.Context) context.Context {
	if !t.rule.HandlerCost {
		return ctx
	}
	return context.WithValue(ctx, ticketKey{}, t)
}

// SetCost sets the cost for all enclosing rules with HandlerCost, and reports whether there are any.
func SetCost(ctx context.Context, cost int64) bool {
	first := innermost(ctx)
	for t := first; t != nil; t = t.outer {
		t.cost.Store(&cost)
	}
	return first != nil
}

// Rejected tells all enclosing rules with HandlerCost that the handler will not run, so they refund
// the estimated costs.
func Rejected(ctx context.Context) {
	for t := innermost(ctx); t != nil; t = t.outer {
		t.DefaultCost(0)
	}
}

// DefaultCost sets the final cost that End charges, unless one is already set, such as by SetCost.
func (t *Ticket) DefaultCost(cost int64) { t.cost.CompareAndSwap(nil, &cost) }

// End settles the reservation. The client reports failures to Events.ReservationFailed.
func (t *Ticket) End(ctx context.Context) {
	switch cost := t.cost.Load(); {
	case cost == nil || *cost < 0:
		_ = t.reservation.Release(ctx)
	case t.rule.CostAttr != "":
		final := client.AttrCost(t.rule.CostAttr, min(*cost, attrcost.MaxUnits))
		_, _ = t.reservation.Settle(ctx, t.reservation.Granted, final)
	default:
		_, _ = t.reservation.Settle(ctx, min(*cost, attrcost.MaxUnits))
	}
}
