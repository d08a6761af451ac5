package commands

import "github.com/rlserver/rlserver/resp"

// This file writes the shapes that the replies of several commands share.

// ok replies OK. It returns nil, so that a command can end with it.
func (c *Call) ok() error {
	c.W.Simple("OK")
	return nil
}

// zero replies 0, and returns nil as ok does.
func (c *Call) zero() error {
	c.W.Int(0)
	return nil
}

// emptyArray replies with an empty array, and returns nil as ok does.
func (c *Call) emptyArray() error {
	c.W.Array(0)
	return nil
}

// field writes the name of a map's next pair, and returns the writer for its value.
func (c *Call) field(name string) *resp.Writer {
	c.W.BulkString(name)
	return c.W
}

// writeFields writes pairs of a map whose header is written already.
func (c *Call) writeFields(fields []Field) {
	for _, f := range fields {
		c.field(f.Name).BulkString(f.Value)
	}
}

// finishPage turns the n elements written since the offset begin into the reply of a scan: the next
// cursor, and an array of them. They come first, because the array's length is not known before.
func (c *Call) finishPage(begin, n int, next string) {
	elements := append([]byte(nil), c.W.From(begin)...)
	c.W.Truncate(begin)
	c.W.Array(2)
	c.W.BulkString(next)
	c.W.Array(n)
	c.W.Raw(elements)
}

// namedFlag is a word that a list of flags has if set is true.
type namedFlag struct {
	name string
	set  bool
}

// namesOfSet returns the names of the flags that are set, in order.
func namesOfSet(all []namedFlag) (names []string) {
	for _, f := range all {
		if f.set {
			names = append(names, f.name)
		}
	}
	return names
}
