package memnet

import (
	"context"
	"errors"
	"io"
	"net"
	"os"
	"syscall"
	"testing"
	"testing/synctest"
	"time"
)

const a, b, service = "127.0.0.1", "127.0.0.2", "127.0.0.2:80"

// connected is a connection from a to b.
type connected struct {
	*Network

	server    *Host
	near, far net.Conn
}

func connect(t *testing.T) connected {
	t.Helper()
	c := connected{Network: New()}
	c.server = c.Host(b)
	ln, err := c.server.Listen(t.Context(), "tcp", service)
	expect(t, err, nil)
	c.near, err = c.Host(a).Dial(t.Context(), "tcp", service)
	expect(t, err, nil)
	c.far, err = ln.Accept()
	expect(t, err, nil)
	return c
}

func expect(t *testing.T, got, want error) {
	t.Helper()
	if !errors.Is(got, want) {
		t.Fatalf("got %v, want %v", got, want)
	}
}

func write(t *testing.T, c net.Conn, text string) {
	t.Helper()
	_, err := io.WriteString(c, text)
	expect(t, err, nil)
}

func expectRead(t *testing.T, c net.Conn, want string, after time.Duration) {
	t.Helper()
	begun, got := time.Now(), make([]byte, len(want))
	if _, err := io.ReadFull(c, got); string(got) != want || time.Since(begun) != after {
		t.Fatalf("got %q, %v after %s; want %q after %s", got, err, time.Since(begun), want, after)
	}
}

func TestDelayKeepsTheOrder(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := connect(t)
		c.Delay(a, b, time.Second)
		write(t, c.near, "slow")
		c.Heal()
		write(t, c.near, "fast")
		expectRead(t, c.far, "sl", time.Second)
		expectRead(t, c.far, "owfast", 0)
		if there, back := c.Sent(a, b), c.Sent(b, a); there != 8 || back != 0 {
			t.Errorf("%d and %d bytes were sent, want 8 and 0", there, back)
		}
	})
}

func TestCutHoldsBackOneDirection(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := connect(t)
		write(t, c.near, "held")
		c.Cut(a, b)
		write(t, c.far, "back")
		expectRead(t, c.near, "back", Latency)

		expect(t, c.far.SetDeadline(time.Now().Add(time.Hour)), nil)
		_, err := c.far.Read(make([]byte, 1))
		expect(t, err, os.ErrDeadlineExceeded)
		ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
		defer cancel()
		_, err = c.Host(a).Dial(ctx, "tcp", service)
		expect(t, err, context.DeadlineExceeded)

		expect(t, c.far.SetDeadline(time.Time{}), nil)
		time.AfterFunc(time.Minute, c.Heal)
		expectRead(t, c.far, "held", time.Minute)
	})
}

func TestClosedHostFreesItsSockets(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := connect(t)
		_, err := c.Host(b).Listen(t.Context(), "tcp", service)
		expect(t, err, syscall.EADDRINUSE)
		write(t, c.far, "last")
		c.server.Close()
		_, err = io.WriteString(c.far, "late")
		expect(t, err, net.ErrClosed)
		if got, err := io.ReadAll(c.near); string(got) != "last" || err != nil {
			t.Errorf("got %q, %v", got, err)
		}
		_, err = c.Host(a).Dial(t.Context(), "tcp", service)
		expect(t, err, syscall.ECONNREFUSED)
		_, err = c.Host(b).Listen(t.Context(), "tcp", service)
		expect(t, err, nil)
	})
}
