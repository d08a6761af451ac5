package httpapi

import (
	"context"
	"errors"
	"io"
	"net"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

// onBothPaths runs a test with connections that are served directly, and again with connections that
// net/http has taken over. Each connection has served one request. The command timeout is 10 s.
func onBothPaths(t *testing.T, test func(t *testing.T, s *testServer, dial func() net.Conn)) {
	t.Helper()
	for name, method := range map[string]string{"direct": "GET", "net/http": "PUT"} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := newTestServer(t)
				s.commandTimeout.Store(int64(10 * time.Second))
				dial := s.listen(t)
				test(t, s, func() net.Conn {
					conn := dial()
					exchange(conn, method+" /healthcheck HTTP/1.1\r\nHost: a\r\n\r\n")
					return conn
				})
			})
		})
	}
}

const health = "GET /healthcheck HTTP/1.1\r\nHost: a\r\n"

// padded returns a request of total bytes.
func padded(total int) string {
	return health + "X: " + strings.Repeat("x", total-len(health)-7) + "\r\n\r\n"
}

func TestFirstRequest(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newTestServer(t)
		s.commandTimeout.Store(int64(10 * time.Second))
		dial := s.listen(t)
		if got := exchange(dial(), ""); got != "closed after 10s" {
			t.Errorf("no request: %s", got)
		}
		if got := exchange(dial(), padded(maxHeaders+1)); got != "431 after 500ms" { // the reply ends when net/http closes
			t.Errorf("too large headers: %s", got)
		}
	})
}

func TestConnections(t *testing.T) {
	const post = "POST /v1/check HTTP/1.1\r\nHost: a\r\n"
	onBothPaths(t, func(t *testing.T, s *testServer, dial func() net.Conn) {
		for _, c := range []struct{ name, text, want string }{
			{"half of the headers", post, "closed after 10s"},
			{"half of the body", post + "Content-Length: 9\r\n\r\n{", "408 after 10s"},
			{"a large body is announced", post + "Content-Length: 65537\r\n\r\n", "413 after 0s"},
			{"a large chunk", post + "Transfer-Encoding: chunked\r\n\r\n20000\r\n" + strings.Repeat(" ", maxBody+1), "413 after 0s"},
			{"a bad chunk", post + "Transfer-Encoding: chunked\r\n\r\nx\r\n", "400 after 0s"},
			{"a wrong password", post + "Authorization: x\r\nContent-Length: 9\r\n\r\n", "401 after 0s"},
			{"the largest headers", padded(maxHeaders), "200 after 0s"},
			// On a used connection, net/http does not count its first read.
			{"larger headers", padded(maxHeaders + 4097), "431 after 500ms"},
			{"OPTIONS *", "OPTIONS * HTTP/1.1\r\nHost: a\r\n\r\n", "404 after 0s"},
			{"forward-auth, missing body", rawForwardAuth("1.1", "/") + "Content-Length: 9\r\n\r\n", "200 after 0s"},
			{"forward-auth, missing body in HTTP/1.0", rawForwardAuth("1.0", "/") + "Connection: keep-alive\r\nContent-Length: 9\r\n\r\n", "200 after 0s"},
			{"forward-auth, missing chunks", rawForwardAuth("1.1", "/") + "Transfer-Encoding: chunked\r\n\r\n", "200 after 0s"},
			{"the first turn", rawForwardAuth("1.1", "/queue") + "\r\n", "200 after 0s"},
			{"a turn beyond both timeouts", rawForwardAuth("1.1", "/queue") + "\r\n", "200 after 1m0s"},
		} {
			if got := exchange(dial(), c.text); got != c.want {
				t.Errorf("%s: got %s, want %s", c.name, got, c.want)
			}
		}

		conn := dial()
		<-time.After(2 * time.Hour)
		s.commandTimeout.Store(int64(3 * time.Second))
		if got := exchange(conn, post); got != "closed after 3s" {
			t.Errorf("an idle connection with a new timeout: %s", got)
		}

		conn = dial()
		_, _ = io.WriteString(conn, health+"\r\n")
		<-time.After(6 * time.Second)
		if _, err := conn.Read(make([]byte, 1)); err == nil {
			t.Error("a reply outlasted the write timeout")
		}
	})
}

func TestShutdown(t *testing.T) {
	for drain, want := range map[time.Duration]string{time.Hour: "200 after 1m0s", time.Second: "closed after 1s"} {
		onBothPaths(t, func(t *testing.T, s *testServer, dial func() net.Conn) {
			conn, request := dial(), rawForwardAuth("1.1", "/queue")+"\r\n"
			exchange(conn, request)
			reply := make(chan string, 1)
			go func() { reply <- exchange(conn, request) }()
			synctest.Wait()
			ctx, cancel := context.WithTimeout(t.Context(), drain)
			defer cancel()
			err := s.Shutdown(ctx)
			if got := <-reply; got != want || errors.Is(err, context.DeadlineExceeded) != (drain == time.Second) {
				t.Errorf("with %s to drain: got %s and %v, want %s", drain, got, err, want)
			}
		})
	}
}

// TestWaitForTurn runs each case with a caller that stays for its turn, and with one that leaves.
func TestWaitForTurn(t *testing.T) {
	head := rawForwardAuth("1.1", "/queue")
	queued := head + "\r\n"
	for _, c := range []struct {
		name, request, later string // later is sent during the wait
		replies              string // to a caller that stays
	}{
		{"nothing follows", queued, "", "200 after 1m0s"},
		{"a request in the same write", queued + rawCheck, "", "200 after 1m0s, 200 after 0s"},
		{"a later request", queued, rawCheck, "200 after 1m0s, 200 after 0s"},
		{"a later wait", queued, queued + rawCheck, "200 after 1m0s, 200 after 2m0s, 200 after 0s"},
		{"many later requests", queued, strings.Repeat(rawCheck, 100), "200 after 1m0s" + strings.Repeat(", 200 after 0s", 100)},
		{"too many later requests", queued, strings.Repeat(rawCheck, 5000), "200 after 1m0s, closed after 0s"},
		// net/http ends its side of a socket at once, and closes it later. A pipe shows only the latter.
		{"a missing body", head + "Content-Length: 9\r\n\r\n", "", "200 after 1m0s, closed after 500ms"},
		{"a later body", head + "Content-Length: 2\r\n\r\n", "{}", "200 after 1m0s, closed after 0s"},
		{"the last request", head + "Connection: close\r\n\r\n", "x", "200 after 1m0s, closed after 0s"},
	} {
		begin := func(conn net.Conn) {
			exchange(conn, queued) // takes the first turn
			_, _ = io.WriteString(conn, c.request)
			synctest.Wait()
			if c.later != "" {
				go func() { _, _ = io.WriteString(conn, c.later) }()
				synctest.Wait()
			}
		}
		t.Run(c.name+"/stays", func(t *testing.T) {
			onBothPaths(t, func(t *testing.T, _ *testServer, dial func() net.Conn) {
				conn := dial()
				begin(conn)
				for i, want := range strings.Split(c.replies, ", ") {
					if got := nextReply(conn); got != want {
						t.Fatalf("reply %d: got %s, want %s", i+1, got, want)
					}
				}
				<-time.After(time.Hour)
				if got := exchange(conn, rawCheck); got != "200 after 0s" && !strings.Contains(c.replies, "closed") {
					t.Errorf("a request after the wait: %s", got)
				}
			})
		})
		t.Run(c.name+"/leaves", func(t *testing.T) {
			onBothPaths(t, func(t *testing.T, s *testServer, dial func() net.Conn) {
				conn := dial()
				begin(conn)
				<-time.After(20 * time.Second) // longer than the command timeout
				conn.Close()
				synctest.Wait()
				start := time.Now()
				if err := s.Shutdown(t.Context()); err != nil || time.Since(start) != 0 {
					t.Errorf("the stop returned %v after %s, want nil at once", err, time.Since(start))
				}
			})
		})
	}
}
