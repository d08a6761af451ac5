package commands

import (
	"errors"
	"fmt"
	"strings"

	"github.com/rlserver/rlserver/decide"
)

// replyError is an error whose text is the whole error line, code included.
type replyError string

func (e replyError) Error() string { return string(e) }

// These errors have the exact texts of Redis, because clients compare them.
const (
	errSyntax          = replyError("ERR syntax error")
	errNotInteger      = replyError("ERR value is not an integer or out of range")
	errTimeout         = replyError("ERR timeout is not an integer or out of range")
	errTimeoutNegative = replyError("ERR timeout is negative")
	errNotInt32        = replyError("ERR value is out of range, value must between -2147483648 and 2147483647")
)

func errorf(format string, a ...any) error {
	return replyError("ERR " + fmt.Sprintf(format, a...))
}

// replyText returns the text of the RESP error reply for err. Unless err has its own error code, the
// code is TRYAGAIN if nothing was executed, LOADING during startup, and otherwise ERR.
func replyText(err error) string {
	var reply replyError
	if errors.As(err, &reply) {
		return string(reply)
	}
	switch {
	case errors.Is(err, decide.ErrNotExecuted):
		return "TRYAGAIN " + err.Error()
	case errors.Is(err, decide.ErrStarting):
		return "LOADING " + err.Error()
	}
	return "ERR " + err.Error()
}

func errorCode(code, format string, a ...any) error {
	return replyError(code + " " + fmt.Sprintf(format, a...))
}

// wrongArity returns the Redis error for a wrong number of arguments.
func wrongArity(e *entry) error {
	return replyError("ERR wrong number of arguments for '" + e.fullName + "' command")
}

// subcommandSyntax returns the Redis error for a subcommand with too many arguments.
func (c *Call) subcommandSyntax() error {
	container, _, _ := strings.Cut(c.entry.fullName, "|")
	return replyError("ERR unknown subcommand or wrong number of arguments for '" + truncateArg(c.Args[1], 128) + "'. Try " + strings.ToUpper(container) + " HELP.")
}

// unknownSubcommand returns the Redis error for a subcommand that does not exist.
func unknownSubcommand(container *entry, word []byte) error {
	return replyError("ERR unknown subcommand '" + truncateArg(word, 128) + "'. Try " + strings.ToUpper(container.fullName) + " HELP.")
}
