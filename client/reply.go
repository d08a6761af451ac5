package client

import (
	"errors"
	"fmt"
	"strconv"

	"github.com/redis/rueidis"
)

// readBool converts the results of a command that replies with 1 or 0.
func readBool(reply rueidis.RedisMessage, err error) (bool, error) {
	if err != nil {
		return false, err
	}
	return reply.AsBool()
}

// replyReader reads the maps and arrays of a reply, and collects the errors.
type replyReader struct{ errs []error }

func (r *replyReader) note(err error) { r.errs = append(r.errs, err) }

// err returns an ErrUnavailable if any part of the command's reply was malformed.
func (r *replyReader) err(command string) error {
	if err := errors.Join(r.errs...); err != nil {
		return fmt.Errorf("%w: malformed %s reply: %w", ErrUnavailable, command, err)
	}
	return nil
}

func (r *replyReader) array(m rueidis.RedisMessage) []rueidis.RedisMessage {
	items, err := m.ToArray()
	r.note(err)
	return items
}

func (r *replyReader) fields(m rueidis.RedisMessage) replyFields {
	values, err := m.AsMap()
	r.note(err)
	return replyFields{r, values}
}

// replyFields is a map in a reply. Its methods return the zero value for an absent field.
type replyFields struct {
	reader *replyReader
	values map[string]rueidis.RedisMessage
}

// text returns a string, or an integer in decimal.
func (f replyFields) text(name string) string {
	m, ok := f.values[name]
	if !ok {
		return ""
	}
	if m.IsInt64() {
		n, err := m.ToInt64()
		f.reader.note(err)
		return strconv.FormatInt(n, 10)
	}
	s, err := m.ToString()
	f.reader.note(err)
	return s
}

func (f replyFields) integer(name string) int64 {
	s := f.text(name)
	if s == "" {
		return 0
	}
	n, err := strconv.ParseInt(s, 10, 64)
	f.reader.note(err)
	return n
}

func (f replyFields) array(name string) []rueidis.RedisMessage {
	if m, ok := f.values[name]; ok {
		return f.reader.array(m)
	}
	return nil
}

func (f replyFields) texts(name string) []string {
	m, ok := f.values[name]
	if !ok {
		return nil
	}
	texts, err := m.AsStrSlice()
	f.reader.note(err)
	return texts
}

// attrs returns the field attr, an array of names and values.
func (f replyFields) attrs() (attrs []Attr) {
	for _, item := range f.array("attr") {
		pair, err := item.AsStrSlice()
		if err != nil || len(pair) != 2 {
			f.reader.note(errors.New("an attribute is not a name and a value"))
			return nil
		}
		attrs = append(attrs, Attr{pair[0], pair[1]})
	}
	return attrs
}
