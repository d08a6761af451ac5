package commands

import (
	"bytes"
	"strings"

	"github.com/rlserver/rlserver/decide"
	"github.com/rlserver/rlserver/internal/base/respint"
	"github.com/rlserver/rlserver/limit"
)

// reader parses the arguments of one command from left to right. After the first error, all reads
// return zero values, and end returns that error. It allocates only for errors.
type reader struct {
	args   [][]byte
	next   int
	seen   uint64 // one bit for each option read so far
	last   uint64 // the bit of the option read last
	maxKey int
	secret bool // any argument may be a misplaced API key, so errors quote none
	err    error
}

func (r *reader) more() bool { return r.err == nil && r.next < len(r.args) }

func (r *reader) hasOptions() bool { return r.seen != 0 }

// end returns the first parse error. Unread arguments are an error too.
func (r *reader) end() error {
	if r.err == nil && r.next < len(r.args) {
		r.fail("unexpected argument %s", r.quote(r.next))
	}
	return r.err
}

func (r *reader) fail(format string, a ...any) {
	if r.err == nil {
		r.err = errorf(format, a...)
	}
}

// take returns the next argument. name describes it in the error if it is missing.
func (r *reader) take(name string) []byte {
	if r.err != nil {
		return nil
	}
	if r.next == len(r.args) {
		r.fail("%s needs a value", name)
		return nil
	}
	word := r.args[r.next]
	r.next++
	return word
}

// key reads a key of 1 to maxKey arbitrary bytes.
func (r *reader) key() []byte {
	word := r.take("key")
	r.check(decide.ValidateKey("key", word, r.maxKey))
	return word
}

// check records err, unless it is nil or there is an earlier error.
func (r *reader) check(err error) {
	if err != nil && r.err == nil {
		r.err = err
	}
}

// integer reads a whole number within lo..hi.
func (r *reader) integer(name string, lo, hi int64) int64 {
	return r.integerOf(r.take(name), name, lo, hi)
}

// integerOf is like integer for the argument that was read last.
func (r *reader) integerOf(word []byte, name string, lo, hi int64) int64 {
	n, ok := parseInt(word)
	if ok && n >= lo && n <= hi {
		return n
	}
	if r.err == nil {
		r.fail("%s must be an integer between %d and %d, got %s", name, lo, hi, r.quote(r.next-1))
	}
	return 0
}

// units reads an amount of units within lo..1e12.
func (r *reader) units(name string, lo int64) int64 { return r.integer(name, lo, limit.MaxUnits) }

// isNumber reports whether the next argument starts like a number rather than an option.
func (r *reader) isNumber() bool {
	if !r.more() || len(r.args[r.next]) == 0 {
		return false
	}
	c := r.args[r.next][0]
	return c >= '0' && c <= '9' || c == '-' || c == '+' || c == '.'
}

// option reads the next argument and returns the element of names that it matches, ignoring case.
// An unknown or repeated option is an error. A command must pass the same names each time.
func (r *reader) option(names ...string) string {
	word := r.take("an option")
	if r.err != nil {
		return ""
	}
	for i, name := range names {
		// Try the faster exact comparison first, because clients usually send options in upper case.
		if len(word) != len(name) || string(word) != name && !equalFold(word, name) {
			continue
		}
		if r.seen&(1<<i) != 0 {
			r.fail("%s is given twice", name)
			return ""
		}
		r.last = 1 << i
		r.seen |= r.last
		return name
	}
	r.fail("unknown option %s; want one of %s", r.quote(r.next-1), strings.Join(names, ", "))
	return ""
}

// allowRepeat allows the option that was just read to occur again.
func (r *reader) allowRepeat() { r.seen &^= r.last }

// text reads a value of lo to hi arbitrary bytes.
func (r *reader) text(name string, lo, hi int) []byte {
	word := r.take(name)
	if r.err == nil && (len(word) < lo || len(word) > hi) {
		r.fail("%s must be %d to %d bytes, got %d", name, lo, hi, len(word))
	}
	return word
}

// equalFold reports whether word equals the ASCII text name, ignoring ASCII case. Equal lengths rule out that
// another character folds to a letter of name, as the Kelvin sign does.
func equalFold(word []byte, name string) bool {
	return len(word) == len(name) && bytes.EqualFold(word, []byte(name))
}

// parseInt parses a decimal int64. Like Redis, it rejects a plus sign, leading zeros and spaces.
func parseInt(b []byte) (int64, bool) { return respint.Parse(b) }

// RL.ALLOW takes a limit by position, and RL.POLICY.SET by name. People guess the form of one from the
// other, so the following errors show the command that they meant.

// refusePositionalLimit fails for `RL.POLICY.SET name limit window [burst]`. The reader stands after the name.
func (r *reader) refusePositionalLimit() {
	meant := "RL.POLICY.SET " + r.example(1, "name")
	for _, option := range []string{"LIMIT", "WINDOW", "BURST"} {
		switch {
		case r.isNumber():
			meant += " " + option + " " + r.example(r.next, "value")
			r.next++
		case option == "WINDOW" && !r.more():
			meant += " WINDOW value"
		}
	}
	if r.more() {
		meant += " ..."
	}
	r.fail("each value of a policy needs the name of its option: %s", meant)
}

// refusePolicy replaces the error of an invalid RL.ALLOW if parsing has stopped at the word POLICY.
func (r *reader) refusePolicy() {
	if equalFold(r.args[r.next-1], "POLICY") {
		r.err = errorf("RL.ALLOW takes a limit and a window, not POLICY; this applies all policies that match: RL.CHECK %s",
			r.example(1, "client"))
	}
}

// example returns the argument at index i for a command that can be pasted into a shell. It returns
// placeholder if the argument would need quotes, or may be an API key.
func (r *reader) example(i int, placeholder string) string {
	word := string(withoutAPIKeys(r.args[:i+1])[i])
	const plain = "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789.:_-@/"
	if word == "" || len(word) > 64 || strings.Trim(word, plain) != "" {
		return placeholder
	}
	return word
}
