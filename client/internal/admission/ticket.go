package admission

import (
	"context"
	"maps"
	"reflect"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/rlserver/rlserver/client"
	"github.com/rlserver/rlserver/internal/request/attrcost"
)

// Ticket says that a rule has allowed a request, and holds its reservation while the handler runs.
type Ticket struct {
	Decision client.Decision
	Repeated bool // an enclosing rule has asked the same, and owns the reservation

	rule      *Rule
	question  question
	outer     *Ticket // ticket of the next enclosing rule, or nil
	hold      *hold   // nil without a reservation
	responded atomic.Bool
}

// hold is a reservation with the costs at which it will end.
type hold struct {
	reservation *client.Reservation
	cost        atomic.Pointer[int64] // if nil or negative, the estimate stays charged

	mu   sync.Mutex
	free []string // names of the costs that end as 0
}

func (h *hold) waive(names ...string) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.free = append(h.free, names...)
}

type ticketKey struct{}

// innermost returns the ticket of the innermost rule, or nil.
func innermost(ctx context.Context) *Ticket {
	t, _ := ctx.Value(ticketKey{}).(*Ticket)
	return t
}

// Context returns ctx with t attached, for the handler and for the rules further in.
func (t *Ticket) Context(ctx context.Context) context.Context {
	return context.WithValue(ctx, ticketKey{}, t)
}

// Tightest returns the decision of the enclosing rule whose limit has the fewest remaining units.
func Tightest(ctx context.Context) (best client.Decision, found bool) {
	for t := innermost(ctx); t != nil; t = t.outer {
		if d := t.Decision; best.Units == 0 || d.Units > 0 && d.Remaining <= best.Remaining {
			best, found = d, true
		}
	}
	return best, found
}

// SetCost sets the cost for all enclosing rules with HandlerCost, and reports whether there are any.
func SetCost(ctx context.Context, cost int64) (found bool) {
	for t := innermost(ctx); t != nil; t = t.outer {
		if t.rule.HandlerCost {
			t.hold.cost.Store(&cost)
			found = true
		}
	}
	return found
}

// Rejected tells all enclosing rules that the handler will not run, so they refund what they have
// reserved for its work. origin is as in Rule.Admit.
func Rejected(ctx context.Context, origin any) {
	for t := innermost(ctx); t != nil; t = t.outer {
		if t.hold != nil && t.question.origin == origin {
			t.hold.waive(slices.Collect(maps.Keys(t.rule.CountIf))...)
			if !t.rule.ResponseCost && t.hold.cost.Load() == nil && t.rule.canAddCosts(t.question.request) {
				t.hold.waive(priceAttr)
			}
		}
		if t.rule.HandlerCost {
			t.DefaultCost(0)
		}
	}
}

// Responded applies the rule's CountIf to the response's status. With a status of 0, all costs count.
// Only the first call has an effect.
func (t *Ticket) Responded(status int) {
	if t.responded.Swap(true) || status == 0 {
		return
	}
	for name, counts := range t.rule.CountIf {
		if !counts(status) {
			t.hold.waive(name)
		}
	}
}

// DefaultCost sets the final cost that End charges, unless one is already set, such as by SetCost.
func (t *Ticket) DefaultCost(cost int64) { t.hold.cost.CompareAndSwap(nil, &cost) }

// End settles the reservation, if any. The client reports failures to Events.ReservationFailed.
func (t *Ticket) End(ctx context.Context) {
	if t.hold == nil || t.Repeated {
		return
	}
	own, attrs := t.hold.final(t.rule.CostAttr)
	switch reservation := t.hold.reservation; {
	case own == nil && len(attrs) == 0:
		_ = reservation.Release(ctx)
	case own == nil:
		_, _ = reservation.Settle(ctx, reservation.Granted, attrs...)
	case *own == 1 && len(attrs) > 0:
		// Beside an AttrCost, a cost of 1 would not replace the price.
		_, _ = reservation.Settle(ctx, 1, slices.Insert(attrs, 0, client.AttrCost(priceAttr, 1))...)
	default:
		_, _ = reservation.Settle(ctx, *own, attrs...)
	}
}

// final returns the costs that replace estimates: the request's own one or nil, and those of attributes.
func (h *hold) final(costAttr string) (own *int64, attrs []client.Option) {
	switch cost := h.cost.Load(); {
	case cost == nil || *cost < 0:
	case costAttr != "":
		attrs = append(attrs, client.AttrCost(costAttr, min(*cost, attrcost.MaxUnits)))
	default:
		own = new(min(*cost, attrcost.MaxUnits))
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, name := range h.free {
		if name == ownCost {
			own = new(int64(0))
		}
		if name != ownCost || name == costAttr {
			attrs = append(attrs, client.AttrCost(name, 0))
		}
	}
	return own, attrs
}

// question is what a rule asks about one request.
type question struct {
	origin  any // see Rule.Admit
	request client.Request
	options []client.Option
}

// earlier returns the innermost of the enclosing tickets that has asked the same as t, or nil.
func (t *Ticket) earlier() *Ticket {
	for outer := t.outer; outer != nil; outer = outer.outer {
		a, b := t.rule, outer.rule
		if !outer.Repeated && a.Limiter == b.Limiter && a.Limit == b.Limit && t.question.equals(&outer.question) {
			return outer
		}
	}
	return nil
}

func (q *question) equals(other *question) bool {
	return q.origin == other.origin && reflect.DeepEqual(q.request, other.request) &&
		reflect.DeepEqual(applied(q.options), applied(other.options))
}

// applied returns the effect of options, because functions cannot be compared.
func applied[Option ~func(T) T, T any](options []Option) (effect T) {
	for _, option := range options {
		effect = option(effect)
	}
	return effect
}
