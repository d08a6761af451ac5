package main

import (
	"context"
	"net"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/rlserver/rlserver/internal/testing/servertest"
)

func startRedis(ctx context.Context, t *testing.T) *process {
	t.Helper()
	servertest.Need(t, "redis-server", "--version")
	b := bench{dir: t.TempDir(), options: options{programs: map[software]string{redis: "redis-server"}}}
	p, err := b.start(ctx, redis)
	if err != nil {
		t.Fatal(err)
	}
	return p
}

// exited reports whether the process with this id no longer exists.
func exited(pid int) bool { return syscall.Kill(pid, 0) != nil }

func TestServersEnd(t *testing.T) {
	p := startRedis(t.Context(), t)
	p.stop()
	if !exited(p.pid) {
		t.Error("stop returned, but the server runs")
	}

	ctx, cancel := context.WithCancel(t.Context())
	p = startRedis(ctx, t)
	cancel()
	<-p.exited
	if !exited(p.pid) {
		t.Error("the server outlived its context")
	}
}

func TestServerThatDoesNotStart(t *testing.T) {
	_, err := start(t.Context(), t.TempDir(), "sh", func(_, _, _ string) []string {
		return []string{"-c", "echo no such option >&2; exit 1"}
	})
	if err == nil || !strings.Contains(err.Error(), "no such option") {
		t.Errorf("got %v, want the server's error output", err)
	}
	if _, err = start(t.Context(), t.TempDir(), "rlserver-that-is-not", func(_, _, _ string) []string { return nil }); err == nil {
		t.Error("starting a nonexistent program succeeded")
	}
}

// The Lua script must enforce its limit; otherwise the comparison with rlserver would be unfair.
func TestGCRA(t *testing.T) {
	p := startRedis(t.Context(), t)
	defer p.stop()
	call := func(args ...string) []string {
		t.Helper()
		answer, err := query(t.Context(), p.addr, args...)
		if err != nil {
			t.Fatal(err)
		}
		out := []string{answer.text}
		for _, elem := range answer.elems {
			out = append(out, elem.text)
		}
		return out
	}
	sum := call("SCRIPT", "LOAD", gcra)[0]
	if command := lua().command; command[1] != sum {
		t.Fatalf("the row calls %s, Redis calls the script %s", command[1], sum)
	}

	const day = "86400000"
	for _, want := range [][]string{{"1", "3", "2", "0"}, {"1", "3", "1", "0"}, {"1", "3", "0", "0"}} {
		if got := call("EVALSHA", sum, "1", "key", "3", day)[1:]; !slices.Equal(got[:4], want) {
			t.Errorf("got %v, want %v", got, want)
		}
	}
	stored := call("GET", "key")[0]
	got := call("EVALSHA", sum, "1", "key", "3", day)[1:]
	if !slices.Equal(got[:3], []string{"0", "3", "0"}) || got[3] == "0" {
		t.Errorf("fourth request with a limit of three: %v", got)
	}
	if after := call("GET", "key")[0]; after != stored || strings.ContainsAny(stored, ".e") {
		t.Errorf("the stored value is %s after a denial, and was %s", after, stored)
	}
}

func TestServerEnv(t *testing.T) {
	got := serverEnv([]string{"HOME=/", "RLSERVER_MAX_MEMORY=1mb"})
	if !slices.Equal(got, []string{"HOME=/"}) {
		t.Errorf("got %q", got)
	}
}

func TestFreeAddr(t *testing.T) {
	addr, err := freeAddr()
	if err != nil {
		t.Fatal(err)
	}
	l, err := net.Listen("tcp", addr)
	if err != nil {
		t.Fatal(err)
	}
	l.Close()
}

func TestSpareAddrsDiffer(t *testing.T) {
	var b bench
	seen := map[string]bool{}
	for range 200 {
		addr, err := b.spareAddr()
		if err != nil || seen[addr] {
			t.Fatalf("got %s after %d others: %v", addr, len(seen), err)
		}
		seen[addr] = true
	}
}
