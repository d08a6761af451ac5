package client_test

import (
	"context"
	"errors"
	"sync"
	"testing"
	"time"

	"github.com/rlserver/rlserver/client"
	"github.com/rlserver/rlserver/internal/testing/servertest"
)

// soon returns a context whose deadline no test reaches, but a wait of an hour exceeds.
func soon(t *testing.T) context.Context {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), testTimeout)
	t.Cleanup(cancel)
	return ctx
}

// expectLongWait checks that Wait fails at once, because it would take about an hour or more.
func expectLongWait(t *testing.T, c *client.Client, key string, limit client.Limit, options ...client.Option) {
	t.Helper()
	d, err := c.Wait(soon(t), key, limit, options...)
	if !errors.Is(err, context.DeadlineExceeded) || d.Allowed || d.Wait < 50*time.Minute {
		t.Errorf("%s: %+v, %v", key, d, err)
	}
}

// observed returns a client that calls decided after each decision.
func observed(t *testing.T, addr string, decided func(client.Decision)) *client.Client {
	t.Helper()
	events := client.Events{Decided: func(d client.Decision, _ time.Duration) { decided(d) }}
	return newClient(t, client.Options{Addrs: []string{addr}, Fallback: client.Open, Events: events})
}

func TestWait(t *testing.T) {
	t.Parallel()
	c := newClient(t, client.Options{Addrs: []string{newServer(t).addr}})
	for key, limit := range map[string]client.Limit{
		"token": {Units: 50, Window: time.Second, Burst: 1},
		"leaky": {Units: 50, Window: time.Second, Burst: 5, Algorithm: client.LeakyBucket},
	} {
		began := time.Now()
		for range 4 {
			if d, err := c.Wait(soon(t), key, limit); err != nil || !d.Allowed || d.Wait != 0 {
				t.Fatalf("%s: %+v, %v", key, d, err)
			}
		}
		if took := time.Since(began); took < 59*time.Millisecond {
			t.Errorf("%s: four permits within %s", key, took)
		}
		if _, err := c.Wait(t.Context(), key, limit, client.Cost(6)); !errors.Is(err, client.ErrInvalid) {
			t.Errorf("%s: a cost above the capacity: %v", key, err)
		}
		for _, duration := range []time.Duration{time.Hour + 1, 0, -time.Second} {
			if err := c.Pause(soon(t), key, limit, duration); err != nil {
				t.Fatal(err)
			}
			expectLongWait(t, c, key, limit)
		}
	}
}

func TestShortPauseKeepsTheUnits(t *testing.T) {
	t.Parallel()
	limit := client.Limit{Units: 1000, Window: 24 * time.Hour}
	for _, addr := range []string{newServer(t).addr, servertest.FreeAddr(t)} { // the second uses the fallback
		c := newClient(t, client.Options{Addrs: []string{addr}, Fallback: client.Local})
		if err := c.Pause(soon(t), "k", limit, 0); err != nil {
			t.Errorf("a pause of 0: %v", err)
		}
		if d, err := c.Allow(soon(t), "k", limit); err != nil || d.Remaining != 999 {
			t.Errorf("after a pause of 0: %+v, %v", d, err)
		}
		_ = c.Pause(soon(t), "k", limit, time.Hour) // the fallback obeys it even after an error
		if d, err := c.Allow(soon(t), "k", limit, client.Cost(900)); err != nil || d.Allowed || d.Wait > time.Hour {
			t.Errorf("during a pause: %+v, %v", d, err)
		}
	}
}

func TestWaitTakesNoPlaceThatComesTooLate(t *testing.T) {
	t.Parallel()
	c := newClient(t, client.Options{Addrs: []string{newServer(t).addr}})
	limit := client.Limit{Units: 1, Window: time.Hour, Burst: 5, Algorithm: client.LeakyBucket}
	if _, err := c.Wait(soon(t), "k", limit); err != nil {
		t.Fatal(err)
	}
	expectLongWait(t, c, "k", limit)
	if d, err := c.Allow(t.Context(), "k", limit, client.Cost(0)); err != nil || d.Remaining != 4 {
		t.Errorf("%+v, %v", d, err)
	}
}

func TestPauseReachesAQueuedWait(t *testing.T) {
	t.Parallel()
	addr := newServer(t).addr
	limit := client.Limit{Units: 10, Window: time.Second, Algorithm: client.LeakyBucket}
	other := newClient(t, client.Options{Addrs: []string{addr}})
	queued := false
	c := observed(t, addr, func(d client.Decision) {
		if d.Allowed && d.Wait > 0 {
			queued = true
			if err := other.Pause(soon(t), "k", limit, time.Hour); err != nil {
				t.Error(err)
			}
		}
	})
	var err error
	for !queued && err == nil {
		_, err = c.Wait(soon(t), "k", limit)
	}
	if !errors.Is(err, context.DeadlineExceeded) {
		t.Errorf("got %v", err)
	}
}

func TestOwnPauseReachesAQueuedWaitInAnOutage(t *testing.T) {
	t.Parallel()
	limit := client.Limit{Units: 10, Window: time.Second, Algorithm: client.LeakyBucket}
	queued := false
	var c *client.Client
	c = observed(t, servertest.FreeAddr(t), func(d client.Decision) {
		if d.Allowed && d.Wait > 0 {
			queued = true
			_ = c.Pause(soon(t), "k", limit, time.Hour) // the fallback obeys it even after an error
		}
	})
	var err error
	for !queued && err == nil {
		_, err = c.Wait(soon(t), "k", limit, client.OnError(client.Local))
	}
	if !errors.Is(err, context.DeadlineExceeded) {
		t.Errorf("got %v", err)
	}
}

func TestPauseAndPrefetchedUnits(t *testing.T) {
	t.Parallel()
	options := client.Options{Addrs: []string{newServer(t).addr}}
	own, other := newClient(t, options), newClient(t, options)
	limit := client.PerSecond(10000)
	for range 100 {
		for _, c := range []*client.Client{own, other} {
			if _, err := c.Allow(t.Context(), "k", limit, client.Prefetch()); err != nil {
				t.Fatal(err)
			}
		}
	}
	if err := own.Pause(soon(t), "k", client.PerMinute(5), time.Hour); err != nil {
		t.Fatal(err)
	}
	if d, err := own.Allow(t.Context(), "k", limit, client.Prefetch()); err != nil || d.Allowed {
		t.Errorf("%+v, %v", d, err)
	}
	expectLongWait(t, other, "k", limit, client.Prefetch())
}

func TestWaitInAnOutage(t *testing.T) {
	t.Parallel()
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	c := observed(t, servertest.FreeAddr(t), func(client.Decision) { cancel() })
	limit := client.PerSecond(10)
	if _, err := c.Wait(ctx, "k", limit); !errors.Is(err, context.Canceled) || !errors.Is(err, client.ErrUnavailable) {
		t.Errorf("by default: %v", err)
	}
	if d, err := c.Wait(soon(t), "k", limit, client.OnError(client.Local)); err != nil || d.Source != client.FellBack {
		t.Errorf("with Local: %+v, %v", d, err)
	}
	if err := c.Pause(soon(t), "k", limit, time.Hour); !errors.Is(err, client.ErrUnavailable) {
		t.Errorf("Pause: %v", err)
	}
	expectLongWait(t, c, "k", limit, client.OnError(client.Local))
}

func TestWaitEndsWithoutADeadline(t *testing.T) {
	t.Parallel()
	c := newClient(t, client.Options{Addrs: []string{newServer(t, "--password", "right").addr}, Password: "wrong"})
	if _, err := c.Wait(t.Context(), "k", client.PerHour(1)); !errors.Is(err, client.ErrAccess) {
		t.Errorf("a wrong password: %v", err)
	}
	c = observed(t, newServer(t).addr, func(client.Decision) { c.Close() })
	if err := c.Pause(soon(t), "k", client.PerHour(1), time.Hour); err != nil {
		t.Fatal(err)
	}
	if _, err := c.Wait(t.Context(), "k", client.PerHour(1)); !errors.Is(err, client.ErrClosed) {
		t.Errorf("after Close: %v", err)
	}
}

func TestSmallWaitsDoNotStarveALargeOne(t *testing.T) {
	t.Parallel()
	c := newClient(t, client.Options{Addrs: []string{newServer(t).addr}})
	wait := func(ctx context.Context, cost int64) error {
		_, err := c.Wait(ctx, "k", client.PerSecond(1000), client.Cost(cost))
		return err
	}
	ctx, stop := context.WithCancel(soon(t))
	if err := wait(ctx, 1000); err != nil {
		t.Fatal(err)
	}
	var small sync.WaitGroup
	for range 3 {
		small.Go(func() {
			for wait(ctx, 50) == nil {
				continue
			}
		})
	}
	if err := wait(ctx, 600); err != nil {
		t.Error(err)
	}
	stop()
	small.Wait()
}
