package commands

import (
	"strings"
	"testing"

	"github.com/rlserver/rlserver/decide"
)

func newReader(words ...string) *reader {
	r := &reader{maxKey: DefaultMaxKey}
	for _, w := range words {
		r.args = append(r.args, []byte(w))
	}
	return r
}

func TestReaderKeepsFirstError(t *testing.T) {
	r := newReader("x", "y")
	r.integer("first", 1, 9)
	r.integer("second", 1, 9)
	err := r.end()
	if err == nil || !strings.Contains(err.Error(), `first must be an integer between 1 and 9, got "x"`) {
		t.Fatalf("got %v", err)
	}
}

func TestReaderErrors(t *testing.T) {
	window := func(r *reader) { r.request(newForm(decide.FieldNamed([]byte("window")).Bit), &decide.Request{}) }
	option := func(r *reader) {
		for r.more() {
			if r.option("ALGO", "COST") != "" {
				r.take("the option")
			}
		}
	}
	for _, test := range []struct {
		words []string
		read  func(*reader)
		want  string
	}{
		{[]string{""}, func(r *reader) { r.key() }, "ERR key must be 1 to 512 bytes, got 0"},
		{[]string{strings.Repeat("k", 513)}, func(r *reader) { r.key() }, "ERR key must be 1 to 512 bytes, got 513"},
		{nil, func(r *reader) { r.units("limit", 1) }, "ERR limit needs a value"},
		{[]string{"0"}, func(r *reader) { r.units("limit", 1) }, `ERR limit must be an integer between 1 and 1000000000000, got "0"`},
		{[]string{"0"}, window, `ERR window must be 1ms to 366d in whole milliseconds, such as 500ms, 1s, 1h30m, 1d or a number of seconds, got "0"`},
		{[]string{"367d"}, window, `ERR window must be 1ms to 366d in whole milliseconds, such as 500ms, 1s, 1h30m, 1d or a number of seconds, got "367d"`},
		{[]string{"algo", "x", "ALGO", "y"}, option, "ERR ALGO is given twice"},
		{[]string{"COST"}, option, "ERR the option needs a value"},
		{[]string{"FOO"}, option, `ERR unknown option "FOO"; want one of ALGO, COST`},
		{[]string{"\x00\r\n\xff"}, option, `ERR unknown option "\x00\r\n\xff"; want one of ALGO, COST`},
		{[]string{"rest"}, func(*reader) {}, `ERR unexpected argument "rest"`},
	} {
		r := newReader(test.words...)
		test.read(r)
		if err := r.end(); err == nil || replyText(err) != test.want {
			t.Errorf("%q: got %v, want %s", test.words, err, test.want)
		}
	}
}
