package client

import (
	"errors"
	"fmt"
	"strconv"
	"time"

	"github.com/redis/rueidis"

	"github.com/rlserver/rlserver/limit"
)

// readReply converts the reply of a command with read. It returns false for a null reply, and ErrUnavailable if any
// part of the reply is malformed.
func readReply[T any](
	result rueidis.RedisResult, command string, read func(*replyReader, rueidis.RedisMessage) T,
) (none T, found bool, _ error) {
	reply, err := result.ToMessage()
	switch {
	case rueidis.IsRedisNil(err):
		return none, false, nil
	case err != nil:
		return none, false, err
	}
	var r replyReader
	value := read(&r, reply)
	if err := errors.Join(r.errs...); err != nil {
		return none, false, fmt.Errorf("%w: malformed %s reply: %w", ErrUnavailable, command, err)
	}
	return value, true, nil
}

// readPair reads a reply of two integers.
func readPair(result rueidis.RedisResult, command string) (first, second int64, _ error) {
	if err := result.NonRedisError(); err != nil {
		return 0, 0, err
	}
	numbers, err := result.AsIntSlice()
	if err != nil || len(numbers) != 2 {
		return 0, 0, fmt.Errorf("%w: malformed %s reply", ErrUnavailable, command)
	}
	return numbers[0], numbers[1], nil
}

// replyReader reads the maps and arrays of a reply, and collects the errors.
type replyReader struct{ errs []error }

func (r *replyReader) note(err error) { r.errs = append(r.errs, err) }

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
		n, _ := m.ToInt64()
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

// duration returns a text such as "5m" or "7d".
func (f replyFields) duration(name string) time.Duration {
	text := f.text(name)
	ns, ok := limit.ParseWindow([]byte(text))
	if !ok && text != "" {
		f.reader.note(fmt.Errorf("invalid duration %q", text))
	}
	return time.Duration(ns)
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
