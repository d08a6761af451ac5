package httpapi

import (
	"bufio"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
)

const rawCheck = "POST /v1/check HTTP/1.1\r\nHost: a:1\r\ncontent-length: 14\r\n\r\n" + `{"client":"c"}`

// FuzzDirect checks that net/http reads every simple request in the same way, to its last byte.
func FuzzDirect(f *testing.F) {
	f.Add(rawCheck)
	f.Add(rawCheck + rawCheck)
	f.Add(rawCheck[:len(rawCheck)-1])
	for _, line := range []string{
		"", "Connection: Keep-Alive", "Connection: close", "Transfer-Encoding: chunked", "Content-Length: 14", "Content-Length : 1",
		"Host: b", "Host:", " folded", "A: 1\r\nA: 2", "A: 1\nB: 2", "A:\t1", "A", ": 1", "Pragma: no-cache", "Trailer: A",
	} {
		f.Add(strings.Replace(rawCheck, "\r\n", "\r\n"+line+"\r\n", 1))
		f.Add(rawForwardAuth("1.1", "/") + line + "\r\n")
		f.Add(rawForwardAuth("1.1", "/") + line + "\r\n\r\n")
	}
	d := newDirect(f.Context(), "")
	if !d.parse(rawCheck) || !d.parse(rawForwardAuth("1.1", "/")+"\r\n") {
		f.Fatal("a common request is not simple")
	}
	describe := func(r *http.Request) string {
		body, err := io.ReadAll(r.Body)
		return fmt.Sprintf("%q", []any{r.Method, r.URL.Path, r.URL.RawQuery, r.Host, r.Header, body, fmt.Sprint(r.ContentLength, r.Close, err)})
	}
	f.Fuzz(func(t *testing.T, text string) {
		if !d.parse(text) {
			return
		}
		in := bufio.NewReader(strings.NewReader(text))
		r, err := http.ReadRequest(in)
		if err != nil {
			t.Fatal(err)
		}
		got, want := describe(d.request), describe(r)
		if rest, _ := io.ReadAll(in); got != want || len(rest) > 0 {
			t.Fatalf("got %s, want %s followed by %q", got, want, rest)
		}
	})
}

// TestDirectReplies checks that a reply is the same whether or not net/http serves the connection.
func TestDirectReplies(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		direct, takenOver := newTestServer(t).listen(t)(), newTestServer(t).listen(t)()
		exchange(takenOver, "PUT / HTTP/1.1\r\nHost: a\r\n\r\n")
		replies := func(conn net.Conn, text string, n int) (all string) {
			go func() { _, _ = io.WriteString(conn, text) }()
			for in := bufio.NewReader(conn); n > 0; n-- {
				reply, err := http.ReadResponse(in, &http.Request{Method: strings.Fields(text)[0]})
				if err != nil {
					t.Fatal(err)
				}
				body, err := io.ReadAll(reply.Body)
				if n == 1 && in.Buffered() > 0 {
					t.Errorf("%q: bytes follow the reply", text)
				}
				all += fmt.Sprintln(reply.Status, reply.Header, reply.Close, string(body), err)
			}
			return all
		}
		login := strings.Replace(rawForwardAuth("1.1", "/login"), "Method: GET", "Method: POST", 1) + "\r\n"
		for _, text := range []string{rawCheck, login, login, login, strings.Replace(login, "GET", "HEAD", 1), strings.Replace(rawCheck, "client", "cliemt", 1), "GET /x HTTP/1.1\r\nHost: a\r\n\r\n", rawCheck + login} {
			n := strings.Count(text, "HTTP/1.1")
			if got, want := replies(direct, text, n), replies(takenOver, text, n); got != want {
				t.Errorf("%q:\n got %s\nwant %s", text, got, want)
			}
		}
	})
}

func TestShutdownClosesIdleConnections(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newTestServer(t)
		conn := s.listen(t)()
		exchange(conn, rawCheck)
		go func() { _ = s.Shutdown(t.Context()) }()
		if got := exchange(conn, ""); got != "closed after 0s" {
			t.Error(got)
		}
	})
}
