package admission

import (
	"reflect"

	"github.com/rlserver/rlserver/client"
)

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
