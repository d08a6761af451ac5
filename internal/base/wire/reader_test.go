package wire

import (
	"encoding/binary"
	"errors"
	"math"
	"reflect"
	"strings"
	"testing"
)

func TestReads(t *testing.T) {
	readByte := func(r *Reader) any { return r.Byte() }
	uvarint := func(r *Reader) any { return r.Uvarint() }
	varint := func(r *Reader) any { return r.Varint() }
	count := func(r *Reader) any { return r.Count() }
	text := func(r *Reader) any { return string(r.Bytes()) }
	big := func(r *Reader) any { return r.BigEndian64() }
	little := func(r *Reader) any { return r.LittleEndian64() }
	take := func(n int) func(*Reader) any { return func(r *Reader) any { return r.Take(n) } }
	atMost := func(n int64) func(*Reader) any { return func(r *Reader) any { return r.AtMost(n) } }
	nine := strings.Repeat("\xff", 9)
	for name, c := range map[string]struct {
		data string
		read func(*Reader) any
		want any
		err  error
		rest string
	}{
		"byte":                    {"ab", readByte, byte('a'), nil, "b"},
		"no byte":                 {"", readByte, byte(0), ErrShort, ""},
		"take":                    {"abc", take(2), []byte("ab"), nil, "c"},
		"take too many":           {"abc", take(4), []byte(nil), ErrShort, ""},
		"take a negative number":  {"abc", take(-1), []byte(nil), ErrShort, ""},
		"big endian":              {"\x00\x00\x00\x00\x00\x00\x01\x02a", big, uint64(0x102), nil, "a"},
		"short big endian":        {"1234567", big, uint64(0), ErrShort, ""},
		"little endian":           {"\x02\x01\x00\x00\x00\x00\x00\x00a", little, uint64(0x102), nil, "a"},
		"short little endian":     {"1234567", little, uint64(0), ErrShort, ""},
		"largest uvarint":         {nine + "\x01a", uvarint, uint64(math.MaxUint64), nil, "a"},
		"uvarint of 65 bits":      {nine + "\x02", uvarint, uint64(0), ErrShort, ""},
		"short uvarint":           {"\x80", uvarint, uint64(0), ErrShort, ""},
		"padded uvarint":          {"\x81\x00", uvarint, uint64(1), nil, ""},
		"smallest varint":         {nine + "\x01", varint, int64(math.MinInt64), nil, ""},
		"at the bound":            {"\x05a", atMost(5), int64(5), nil, "a"},
		"above the bound":         {"\x06a", atMost(5), int64(0), ErrRange, ""},
		"above every bound":       {nine + "\x01", atMost(math.MaxInt64), int64(0), ErrRange, ""},
		"negative bound":          {"\x00", atMost(-1), int64(0), ErrRange, ""},
		"short before the bound":  {"", atMost(-1), int64(0), ErrShort, ""},
		"count":                   {"\x02ab", count, 2, nil, "ab"},
		"count above what's left": {"\x03ab", count, 0, ErrShort, ""},
		"bytes":                   {string(AppendBytes(nil, "ab")) + "c", text, "ab", nil, "c"},
		"short bytes":             {"\x03ab", text, "", ErrShort, ""},
		"bytes of a huge length":  {nine + "\x01ab", text, "", ErrShort, ""},
	} {
		r := NewReader([]byte(c.data))
		got := c.read(&r)
		if rest := string(r.Rest()); !reflect.DeepEqual(got, c.want) || !errors.Is(r.End(), c.err) || rest != c.rest {
			t.Errorf("%s: got %v, %v and the rest %q; want %v, %v and %q", name, got, r.Err(), rest, c.want, c.err, c.rest)
		}
	}
}

func TestFirstErrorStays(t *testing.T) {
	first := errors.New("first")
	r := NewReader([]byte("\x01\x02\x03"))
	r.Require(true)
	r.Fail(first)
	r.Require(false)
	if r.Byte() != 0 || r.Uvarint() != 0 || r.Bytes() != nil || r.Len() != 0 || !errors.Is(r.End(), first) {
		t.Errorf("after an error: %+v", r)
	}
}

func TestEndRefusesUnreadBytes(t *testing.T) {
	r := NewReader([]byte("abc"))
	r.Byte()
	if err := r.End(); err == nil || err.Error() != "2 unexpected trailing bytes" {
		t.Errorf("got %v", err)
	}
}

func TestBytesPointIntoTheData(t *testing.T) {
	data := []byte("\x01ab")
	r := NewReader(data)
	if b := r.Bytes(); &b[0] != &data[1] || cap(b) != 1 {
		t.Errorf("%q is a copy, or its capacity of %d reaches the next field", b, cap(b))
	}
}

// FuzzVarints compares the Reader with encoding/binary.
func FuzzVarints(f *testing.F) {
	for _, seed := range []string{"", "\x00", "\x7f", "\x80", "\x80\x00", "\x80\x01", "\xff\x80\x00", "\x03\x00"} {
		f.Add([]byte(seed))
	}
	f.Fuzz(func(t *testing.T, data []byte) {
		want, size := binary.Varint(data)
		r := NewReader(data)
		if got := r.Varint(); got != want || (r.Err() == nil) != (size > 0) || size > 0 && r.Len() != len(data)-size {
			t.Errorf("got %d and %+v, want %d from %d bytes", got, r, want, size)
		}
		r = NewCanonicalReader(data)
		shortest := size == len(binary.AppendVarint(nil, want))
		if got := r.Varint(); (r.Err() == nil) != shortest || shortest && got != want {
			t.Errorf("canonical: got %d, %v for %d in %d bytes", got, r.Err(), want, size)
		}
	})
}
