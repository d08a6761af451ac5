// Package owner defines what a node can ask of the owner of a bucket, and how that crosses the bus.
//
// Each operation is one record in operations.go. Package decide runs it on this node's store, or sends it to the
// owner; see decide.Pipeline.Ask. A decision has a path of its own, which allocates nothing, and only its
// message is here (decision.go).
//
// All times are Unix nanoseconds, and all durations are nanoseconds, unless a name ends in MS. DESIGN.md has the formats.
// This package is not part of the API, and may change in any release.
package owner

import (
	"github.com/rlserver/rlserver/internal/base/wire"
	"github.com/rlserver/rlserver/limit"
	"github.com/rlserver/rlserver/policy"
	"github.com/rlserver/rlserver/state"
)

// Operation holds the arguments and the results of one request to an owner. It embeds a Bucket and an Outcome.
type Operation interface {
	Target() *Bucket
	Result() *Outcome

	kind() kind
	request(*codec) // writes or reads the arguments
	reply(*codec)   // writes or reads the results
	// run executes the operation on the node that serves the bucket's slot. After an error, nothing has changed.
	run(s *Store, now int64) error
}

// kind is what all operations of one type have in common.
type kind struct {
	code   byte // the first byte of the request
	effect Effect

	named       bool // its request begins with codec.bucket
	membersOnly bool // an owner refuses it from a gateway
}

// withCode returns a new T if its code is the given one, and otherwise nil.
func withCode[T any, P interface {
	*T
	Operation
}](code byte) Operation {
	if P(nil).kind().code != code {
		return nil
	}
	return P(new(T))
}

// Effect is what an operation does to its bucket, and so to what other nodes remember of that bucket.
type Effect uint8

// The effects.
const (
	NoChange Effect = iota // a retry is always safe
	Changes                // the sender's cached denials end
	Refunds                // its fallback also forgets the last denial
	Fills                  // its fallback also cancels the unpaid units
)

// EffectOf returns the effect of op.
func EffectOf(op Operation) Effect { return op.kind().effect }

// Bucket is what an operation acts on: a key of Allow, or a bucket of a policy or of a domain's rule.
type Bucket struct {
	Name []byte       // the key, or the client if Rule is set, or a Tag if Ref has no key
	Rule *policy.Rule // nil for a key
	Ref  policy.Ask   // has no spec if only the stored bucket knows its limit
}

// OfKey returns the Bucket of a key of Allow.
func OfKey(key []byte) Bucket {
	return Bucket{Name: key, Ref: policy.Ask{Slot: state.Slot(key), Key: key}}
}

// OfLimit returns the Bucket that a key has for the limit and the window of spec. Without a limit, it is OfKey.
func OfLimit(key []byte, spec limit.Spec) Bucket {
	b := OfKey(key)
	b.Ref.Spec = limit.Spec{Limit: spec.Limit, Window: spec.Window, Burst: spec.Limit}
	return b
}

// InSlot returns the Bucket of an operation that names only a slot.
func InSlot(slot uint16) Bucket { return Bucket{Ref: policy.Ask{Slot: slot}} }

// HasSpec reports whether b has its limit. Otherwise only the stored bucket knows that.
func (b *Bucket) HasSpec() bool { return b.Ref.Spec.Burst > 0 }

// Target implements Operation.
func (b *Bucket) Target() *Bucket { return b }

// Outcome says how an operation has ended. Its results are valid only if Err is nil.
type Outcome struct {
	Err   error // for the client; it has one of the kinds of package decide
	Cause error // the error of the store or of the network, from which Err was made
	Local bool  // this node is the owner
}

// Result implements Operation.
func (o *Outcome) Result() *Outcome { return o }

// AppendRequest appends the request for op.
func AppendRequest(b []byte, op Operation) []byte {
	c := codec{out: append(b, op.kind().code)}
	op.request(&c)
	return c.out
}

// ReadReply sets the results of op from the reply to AppendRequest. It does not retain reply.
func ReadReply(op Operation, reply []byte) error { return decode(reply, op.reply, 0) }

func decode(message []byte, fields func(*codec), now int64) error {
	c := codec{reads: true, in: wire.NewReader(message), now: now}
	fields(&c)
	return endOfMessage(&c.in)
}

// Run executes op on s, which serves its slot.
func (s *Store) Run(op Operation, now int64) error { return op.run(s, now) }

// Execute executes another node's request, and appends the reply to b. After an error, nothing has changed.
func (s *Store) Execute(b, request []byte, fromMember bool, now int64) ([]byte, error) {
	op := operationOf(request[0])
	if op == nil {
		return b, unknownOperation(request[0])
	}
	if decode(request[1:], op.request, now) != nil {
		return b, ErrMalformed
	}
	if op.kind().membersOnly && !fromMember {
		return b, ErrGateway
	}
	bucket := op.Target()
	if !s.UseSlot(bucket.Ref.Slot) {
		return b, ErrNotOwner
	}
	if op.kind().named && !s.resolve(bucket, now) {
		return b, ErrMalformed
	}
	if err := op.run(s, now); err != nil {
		return b, err
	}
	c := codec{out: b}
	op.reply(&c)
	return c.out, nil
}
