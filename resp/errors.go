package resp

import "errors"

// ProtocolError reports input that is malformed or exceeds a limit. The session sends one error
// reply and ends. The value is the text after "ERR Protocol error: ".
type ProtocolError string

func (e ProtocolError) Error() string { return "ERR Protocol error: " + string(e) }

// Stranger reports whether the exceeded limit applies only to unauthenticated clients.
func (e ProtocolError) Stranger() bool {
	return e == errMultibulkUnauth || e == errBulkUnauth || e == errCommandUnauth || e == errInlineUnauth
}

// Errors other than ProtocolError that end a session.
var (
	// ErrForged means that the client sent HTTP, as a browser does when a web page tricks it into
	// posting to this port. The session ends without a reply.
	ErrForged = errors.New("resp: POST or Host: instead of a command")
	// ErrPanic means that the handler panicked. The client sees only "ERR internal error".
	ErrPanic = errors.New("resp: a handler panicked")
)

// These error texts must be identical to those of Redis, because clients match on them.
const (
	errMultibulkLength ProtocolError = "invalid multibulk length"
	errMultibulkUnauth ProtocolError = "unauthenticated multibulk length"
	errMultibulkHeader ProtocolError = "too big mbulk count string"
	errBulkLength      ProtocolError = "invalid bulk length"
	errBulkUnauth      ProtocolError = "unauthenticated bulk length"
	errBulkHeader      ProtocolError = "too big bulk count string"
	errInlineTooBig    ProtocolError = "too big inline request"
	errQuotes          ProtocolError = "unbalanced quotes in request"

	errMultiNested         = "ERR MULTI calls can not be nested"
	errExecWithoutMulti    = "ERR EXEC without MULTI"
	errDiscardWithoutMulti = "ERR DISCARD without MULTI"
	errExecAbort           = "EXECABORT Transaction discarded because of previous errors."
)

// These errors have no equivalent in Redis.
const (
	errCommandTooLong ProtocolError = "too big command"
	errCommandUnauth  ProtocolError = "unauthenticated command length"
	errInlineUnauth   ProtocolError = "unauthenticated inline length"

	errInternal  = "ERR internal error"
	errMultiFull = "ERR a transaction holds at most " // Queue appends the limit
)

// errExpectedBulk returns the error for an argument that starts with got instead of '$'.
func errExpectedBulk(got byte) ProtocolError {
	return ProtocolError("expected '$', got '" + string([]byte{got}) + "'")
}
