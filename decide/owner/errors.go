package owner

import (
	"errors"
	"fmt"

	"github.com/rlserver/rlserver/state"
)

// Code says why an owner has refused a request. The numbers are part of the bus protocol.
type Code byte

// The codes. A node takes one that it does not know for Other.
const (
	Other    Code = 0
	NotOwner Code = 1 // the node does not serve the slot
	Unknown  Code = 2 // it cannot decode the request, or lacks the operation
	NoRoom   Code = 3 // state.ErrNoRoom
	Invalid  Code = 4 // the bucket cannot take this operation
	TryAgain Code = 5 // it can take the operation later
)

// Refusal is an owner's error. The request had no effect.
type Refusal struct {
	Code Code
	Err  error // for people; of another node's error, only the text is left
}

// Error implements error.
func (r *Refusal) Error() string { return r.Err.Error() }

// Unwrap returns r.Err.
func (r *Refusal) Unwrap() error { return r.Err }

var (
	// ErrNotOwner means that the request reached a node that does not serve its slot.
	ErrNotOwner error = &Refusal{NotOwner, errors.New("this node does not serve the slot")}
	// ErrMalformed means that a request or its reply cannot be decoded.
	ErrMalformed error = &Refusal{
		Unknown, errors.New("cannot decode the forwarded request: upgrade this node or the sending node"),
	}
	// ErrGateway refuses an administrative command on a gateway, or from one.
	ErrGateway = errors.New("a gateway may decide and read only; send this command to a cluster member")
)

// unknownOperation refuses a request with a code that this node lacks. Either the sender is newer, or it uses
// a retired code because an old member is still listed.
func unknownOperation(code byte) error {
	return &Refusal{Unknown, fmt.Errorf("this node does not know the forwarded operation %d: "+
		"upgrade all nodes, and remove with RL.NODE.REMOVE any member that will not return", code)}
}

// awaiting refuses a command, which what names, because of the state of a slot.
func awaiting(slot uint16, state, what string) error {
	return &Refusal{TryAgain, fmt.Errorf("slot %d %s; nothing was changed; "+
		"repeat the %s when the failed nodes are back, which rlserver status names", slot, state, what)}
}

// NoCopy refuses a command, which what names, in a slot that is served without its earlier counts.
func NoCopy(slot uint16, what string) error {
	return awaiting(slot, "has no copy of its earlier counts", what)
}

// CodeOf returns the code of an error, whether it has arisen on this node or on another.
func CodeOf(err error) Code {
	if refusal, ok := errors.AsType[*Refusal](err); ok {
		return refusal.Code
	}
	if errors.Is(err, state.ErrNoRoom) {
		return NoRoom
	}
	return Other
}

// AppendRefusal appends the code and the text of err.
func AppendRefusal(b []byte, err error) []byte {
	return append(append(b, byte(CodeOf(err))), err.Error()...)
}

// ReadRefusal decodes the result of AppendRefusal.
func ReadRefusal(b []byte) error {
	if len(b) == 0 {
		return ErrMalformed
	}
	return &Refusal{Code(b[0]), errors.New(string(b[1:]))}
}
