// Package late carries a reply that arrives after its call has timed out. It travels inside the call's error, so a
// call that is answered in time pays nothing for it.
package late

import (
	"bytes"
	"errors"
	"sync"
)

// Reply is the error of a call that may still be answered. Its maker calls Deliver once, within a bounded time.
type Reply struct {
	timeout error

	mu        sync.Mutex
	waiting   []func([]byte, error)
	delivered bool
	data      []byte
	err       error
}

// New returns a Reply that wraps the error timeout.
func New(timeout error) *Reply { return &Reply{timeout: timeout} }

// Of returns the outermost Reply in err, or nil.
func Of(err error) *Reply {
	r, _ := errors.AsType[*Reply](err)
	return r
}

// Error implements error.
func (r *Reply) Error() string { return r.timeout.Error() }

// Unwrap returns the argument of New.
func (r *Reply) Unwrap() error { return r.timeout }

// Deliver sets the reply, or the reason why there will be none. It does not retain data.
func (r *Reply) Deliver(data []byte, err error) {
	r.mu.Lock()
	r.data, r.err = bytes.Clone(data), err
	r.delivered = true
	waiting := r.waiting
	r.waiting = nil
	r.mu.Unlock()
	for _, use := range waiting {
		use(r.data, err)
	}
}

// Then calls use with the arguments of Deliver, at once if they are known. use must not block.
func (r *Reply) Then(use func(data []byte, err error)) {
	r.mu.Lock()
	delivered := r.delivered
	if !delivered {
		r.waiting = append(r.waiting, use)
	}
	r.mu.Unlock()
	if delivered {
		use(r.data, r.err)
	}
}
