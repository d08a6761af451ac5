// Package embedded_test tests the embedded server through its public API.
package embedded_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"runtime"
	"runtime/metrics"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/rlserver/rlserver"
	"github.com/rlserver/rlserver/internal/testing/servertest"
	"github.com/rlserver/rlserver/internal/testing/servertest/leaks"
	"github.com/rlserver/rlserver/tests/transports"
)

const (
	anyPort = "127.0.0.1:0"
	year    = 365 * 24 * time.Hour
)

var tenPerYear = rlserver.Limit{Units: 10, Window: year}

func noError(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func startServer(t *testing.T, options rlserver.Options) *rlserver.Server {
	t.Helper()
	s, err := rlserver.Start(t.Context(), options)
	noError(t, err)
	t.Cleanup(func() { noError(t, s.Close()) })
	return s
}

func TestTwoServersAreIndependent(t *testing.T) {
	leaks.Check(t)
	leaks.CheckFiles(t)
	t.Setenv("RLSERVER_ADDR", anyPort)
	a, b := startServer(t, rlserver.Options{}), startServer(t, rlserver.Options{Addr: anyPort, AdminAddr: anyPort})
	if addrs := a.Addr() + a.HTTPAddr() + a.AdminAddr() + a.BusAddr(); addrs != "" {
		t.Errorf("the zero Options listen on %s", addrs)
	}
	expectRemaining(t, a, "k", 9)
	expectRemaining(t, a, "k", 8)
	noError(t, a.Close())
	expectRemaining(t, b, "k", 9)
	_, page := servertest.HTTPGet(t, "http://"+b.AdminAddr()+"/metrics", "", "")
	if want := `rlserver_decisions_total{algorithm="token-bucket",outcome="allowed"} 1` + "\n"; !strings.Contains(page, want) {
		t.Errorf("the metrics lack %q", want)
	}

	_, allowErr := a.Allow(t.Context(), "k", tenPerYear)
	_, checkErr := a.Check(t.Context(), rlserver.Request{Client: "k"})
	_, deleteErr := a.DeletePolicy(t.Context(), "p")
	for _, err := range []error{allowErr, checkErr, deleteErr} {
		if !errors.Is(err, rlserver.ErrClosed) {
			t.Errorf("after Close: %v", err)
		}
	}
}

func TestNothingChangesProcessWide(t *testing.T) {
	settings := func() string {
		gc := []metrics.Sample{{Name: "/gc/gogc:percent"}, {Name: "/gc/gomemlimit:bytes"}}
		metrics.Read(gc)
		return fmt.Sprintf("%d %d %d %p", runtime.GOMAXPROCS(0), gc[0].Value.Uint64(), gc[1].Value.Uint64(), slog.Default())
	}
	before := settings()
	s := startServer(t, rlserver.Options{Addr: anyPort, AdminAddr: anyPort, Flags: []string{"--loops=auto", "--max-memory=64mb"}})
	if got := transports.RedisCLI(t, s.Addr(), "CONFIG SET maxmemory 128mb"); got != "OK" {
		t.Fatal(got)
	}
	if after := settings(); after != before {
		t.Errorf("the process had the settings %s, and now has %s", before, after)
	}
	if _, pattern := http.DefaultServeMux.Handler(httptest.NewRequest(http.MethodGet, "/debug/pprof/", nil)); pattern != "" {
		t.Errorf("http.DefaultServeMux serves %s", pattern)
	}
}

// The JSON API charges the buckets that calls from Go use, and Close ends its open connections.
func TestHTTPAddr(t *testing.T) {
	leaks.Check(t)
	leaks.CheckFiles(t)
	s := startServer(t, rlserver.Options{HTTPAddr: anyPort})
	conn, err := net.Dial("tcp", s.HTTPAddr())
	noError(t, err)
	defer conn.Close()
	const body = `{"key":"k","limit":10,"window":"24h","cost":4}`
	_, err = fmt.Fprintf(conn, "POST /v1/allow HTTP/1.1\r\nHost: x\r\nContent-Length: %d\r\n\r\n%s", len(body), body)
	noError(t, err)
	_, err = conn.Read(make([]byte, 1))
	noError(t, err)
	if d, err := s.Allow(t.Context(), "k", rlserver.Limit{Units: 10, Window: 24 * time.Hour}); err != nil || d.Remaining != 5 {
		t.Errorf("got %+v, %v; want 5 units left", d, err)
	}
	noError(t, s.Close())
	if rest, err := io.ReadAll(conn); err != nil || !strings.Contains(string(rest), `"remaining":6`) {
		t.Errorf("got %q, %v", rest, err)
	}
}

func TestFailedStartLeavesNothing(t *testing.T) {
	leaks.Check(t)
	leaks.CheckFiles(t)
	taken, err := net.Listen("tcp", anyPort)
	noError(t, err)
	defer taken.Close()
	secret := servertest.WriteFile(t, "secret", "the secret of the cluster")
	for want, options := range map[string]rlserver.Options{
		"max-memory":         {Flags: []string{"--max-memory=much"}},
		"in use":             {Addr: taken.Addr().String()},
		"(--http-addr)":      {Addr: anyPort, HTTPAddr: taken.Addr().String()},
		"(--admin-addr)":     {HTTPAddr: anyPort, AdminAddr: taken.Addr().String()},
		"does not link gRPC": {Flags: []string{"--grpc-addr=" + anyPort}},
		"needs Options.Dir":  {Flags: []string{"--cluster-secret-file=" + secret, "--node-name=a", "--bus-addr=" + anyPort, "--bootstrap-expect=1"}},
	} {
		if _, err := rlserver.Start(t.Context(), options); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}

	// This gateway waits for a member that never answers.
	ctx, cancel := context.WithTimeout(t.Context(), 200*time.Millisecond)
	defer cancel()
	flags := []string{"--gateway-secret-file=" + secret, "--role=gateway", "--join=" + taken.Addr().String()}
	if _, err := rlserver.Start(ctx, rlserver.Options{Flags: flags}); !strings.Contains(fmt.Sprint(err), "deadline exceeded") {
		t.Errorf("got %v, want the end of the context", err)
	}
}

func TestCloseSavesConcurrentCharges(t *testing.T) {
	leaks.Check(t)
	options := rlserver.Options{Dir: t.TempDir()}
	s := startServer(t, options)
	// The bucket earns one unit in about 30 minutes.
	quota := rlserver.Limit{Units: 17_000, Window: year, Burst: 3_000_000}
	var allowed atomic.Int64
	var callers sync.WaitGroup
	for range 8 {
		callers.Go(func() {
			for {
				d, err := s.Allow(t.Context(), "k", quota)
				if err != nil {
					if !errors.Is(err, rlserver.ErrClosed) {
						t.Error(err)
					}
					return
				}
				allowed.Add(d.Granted)
				runtime.Gosched()
			}
		})
	}
	servertest.Eventually(t, "the callers run", func() bool { return allowed.Load() > 100 })
	noError(t, s.Close())
	callers.Wait()
	d, err := startServer(t, options).Allow(t.Context(), "k", quota, rlserver.Cost(0))
	if want := quota.Burst - allowed.Load(); err != nil || d.Remaining != want {
		t.Errorf("after the restart: %+v, %v; want %d remaining", d, err, want)
	}
}

func TestShutdownCommandStopsOnlyTheServer(t *testing.T) {
	s := startServer(t, rlserver.Options{Addr: anyPort})
	transports.RedisCLI(t, s.Addr(), "SHUTDOWN")
	<-s.Done()
	if _, err := s.Allow(t.Context(), "k", tenPerYear); !errors.Is(err, rlserver.ErrClosed) {
		t.Errorf("got %v, want ErrClosed", err)
	}
}

func expectRemaining(t *testing.T, s *rlserver.Server, key string, want int64) {
	t.Helper()
	if d, err := s.Allow(t.Context(), key, tenPerYear); err != nil || d.Remaining != want || d.Source != rlserver.SourceOwner {
		t.Fatalf("%s: got %+v, %v; want %d remaining", key, d, err, want)
	}
}
