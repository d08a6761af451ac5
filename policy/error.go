package policy

import (
	"errors"
	"fmt"
	"strconv"
)

// Error describes an invalid option of a policy. All validation errors have this type.
type Error struct {
	Word string // the invalid option or field, such as LIMIT or name
	Msg  string // the problem and the allowed values

	value string // the invalid item, if the option may be a list
}

func (e *Error) Error() string { return e.Word + " " + e.Msg }

func invalidf(word, format string, args ...any) error {
	return &Error{Word: word, Msg: fmt.Sprintf(format, args...)}
}

// aboutValue records in an *Error which item of a list is invalid, so that a file's error has its line.
func aboutValue(err error, value string) error {
	if e, ok := errors.AsType[*Error](err); ok {
		e.value = value
	}
	return err
}

// quote formats a value for a message: truncated to 64 bytes, quoted and escaped to ASCII.
func quote[T string | []byte](value T) string {
	const maxBytes = 64
	if len(value) > maxBytes {
		return strconv.QuoteToASCII(string(value[:maxBytes])) + "..."
	}
	return strconv.QuoteToASCII(string(value))
}
