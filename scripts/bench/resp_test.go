package main

import (
	"bufio"
	"fmt"
	"io"
	"net"
	"strings"
	"sync"
	"testing"
)

func TestReadReply(t *testing.T) {
	for _, tt := range []struct {
		in, first string
		bad       bool
	}{
		{in: "+PONG\r\n", first: "PONG"},
		{in: ":-12\r\n", first: "-12"},
		{in: "$3\r\na\rb\r\n", first: "a\rb"},
		{in: "$0\r\n\r\n"},
		{in: "$-1\r\n"},
		{in: "*-1\r\n"},
		{in: "*0\r\n"},
		{in: "*3\r\n:1\r\n$-1\r\n*1\r\n:7\r\n", first: "1"},
		{in: "*1\r\n*1\r\n:7\r\n", first: "7"},
		{in: "-ERR wrong\r\n", bad: true},
		{in: "*1\r\n-ERR wrong\r\n", bad: true},
		{in: "\r\n", bad: true},
		{in: "?\r\n", bad: true},
		{in: "$x\r\n", bad: true},
		{in: "$99999999\r\n", bad: true},
		{in: "*99999999\r\n", bad: true},
		{in: "$3\r\nab", bad: true},
		{in: "*2\r\n:1\r\n", bad: true},
		{in: "+PO", bad: true},
	} {
		r := bufio.NewReader(strings.NewReader(tt.in + ":42\r\n"))
		if tt.bad {
			r = bufio.NewReader(strings.NewReader(tt.in))
		}
		got, err := readReply(r)
		if first(got) != tt.first || (err != nil) != tt.bad {
			t.Errorf("%q: got %q, %v", tt.in, first(got), err)
		}
		if tt.bad {
			continue
		}
		if next, err := readReply(r); next.text != "42" || err != nil {
			t.Errorf("%q: then %q, %v: not all of it was read", tt.in, next.text, err)
		}
	}
}

func TestAppendCommand(t *testing.T) {
	got := string(appendCommand([]byte("x"), []string{"SET", "a b", ""}))
	if want := "x*3\r\n$3\r\nSET\r\n$3\r\na b\r\n$0\r\n\r\n"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

// first returns the reply's value, or the first value if the reply is an array.
func first(r reply) string {
	if len(r.elems) > 0 {
		return first(r.elems[0])
	}
	return r.text
}

// serve starts a server that replies with answer(request). Calls of answer do not overlap.
func serve(t *testing.T, answer func(request []string) string) *process {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	var wg sync.WaitGroup
	var mu sync.Mutex
	wg.Go(func() {
		for {
			conn, err := l.Accept()
			if err != nil {
				return
			}
			wg.Go(func() {
				answerAll(conn, func(request []string) string {
					mu.Lock()
					defer mu.Unlock()
					return answer(request)
				})
			})
		}
	})
	t.Cleanup(func() {
		l.Close()
		wg.Wait()
	})
	return &process{addr: l.Addr().String()}
}

func answerAll(conn net.Conn, answer func([]string) string) {
	defer conn.Close()
	r := bufio.NewReader(conn)
	for {
		request, err := readReply(r) // a request has the same encoding as an array reply
		if err != nil {
			return
		}
		var words []string
		for _, elem := range request.elems {
			words = append(words, elem.text)
		}
		if _, err := io.WriteString(conn, answer(words)); err != nil {
			return
		}
	}
}

func TestInfoNumber(t *testing.T) {
	const info = "# Stats\r\nexpired_keys:7\r\nkeys:12\r\nfallbacks:open=1,closed=2\r\nrole:master\r\n"
	p := serve(t, func([]string) string { return fmt.Sprintf("$%d\r\n%s\r\n", len(info), info) })
	for field, want := range map[string]float64{"keys": 12, "fallbacks": 3, "role": 0, "absent": 0} {
		if got, err := infoNumber(t.Context(), p.addr, field); got != want || (err != nil) != (want == 0) {
			t.Errorf("%s: got %v, %v", field, got, err)
		}
	}
}
