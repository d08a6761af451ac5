package client_test

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/rlserver/rlserver/client"
)

// worker waits for one of 3 requests, and for some of 1,000 tokens.
type worker struct {
	*client.Client

	server *server
}

func newWorker(t *testing.T) worker {
	t.Helper()
	s := newServer(t)
	c := newClient(t, client.Options{Addrs: []string{s.addr}})
	hourly := client.Limit{Units: 1, Window: time.Hour, Burst: 5, Algorithm: client.LeakyBucket}
	for _, policy := range []client.Policy{
		{Name: "requests", Limit: yearly(3)},
		{Name: "tokens", Scope: "tokens", Cost: "tokens", Limit: yearly(1000)},
		{Name: "pace", Scope: "pace", Endpoint: "/hourly", Limit: hourly},
		{Name: "closed", Endpoint: "/closed", Block: true},
	} {
		if _, err := c.SetPolicy(t.Context(), policy); err != nil {
			t.Fatal(err)
		}
	}
	return worker{c, s}
}

func (w worker) wait(ctx context.Context, endpoint string, tokens int64, options ...client.Option) error {
	request := client.Request{Client: "ada", Endpoint: endpoint}
	_, err := w.WaitCheck(ctx, request, append(options, client.AttrCost("tokens", tokens))...)
	return err
}

// start returns the result of a wait, once that has the given place in the line.
func (w worker) start(ctx context.Context, t *testing.T, tokens int64, place int) <-chan error {
	t.Helper()
	result := make(chan error, 1)
	go func() { result <- w.wait(ctx, "", tokens) }()
	eventually(t, "a place in the line", func() bool {
		calls, _ := w.WaitingCalls()
		return calls == place
	})
	return result
}

func (w worker) expectUsed(t *testing.T, requests, tokens int64) {
	t.Helper()
	rows, err := w.Usage(t.Context(), client.Request{Client: "ada"})
	used := map[string]int64{}
	for _, row := range rows {
		used[row.Policy] = row.Used
	}
	if err != nil || used["requests"] != requests || used["tokens"] != tokens {
		t.Errorf("used %v, %v; want %d requests and %d tokens", used, err, requests, tokens)
	}
}

func expectError(t *testing.T, what string, got, want error) {
	t.Helper()
	if !errors.Is(got, want) {
		t.Fatalf("%s: got %v, want %v", what, got, want)
	}
}

func TestWaitCheckChargesAllOrNothing(t *testing.T) {
	t.Parallel()
	w := newWorker(t)
	expectError(t, "the first", w.wait(soon(t), "", 600), nil)
	expectError(t, "too few tokens", w.wait(soon(t), "", 600), context.DeadlineExceeded)
	expectError(t, "a block", w.wait(t.Context(), "/closed", 1), client.ErrBlocked)
	err := w.wait(t.Context(), "", 1001, client.Cost(3))
	if !errors.Is(err, client.ErrInvalid) || !strings.Contains(err.Error(), "1000, the capacity of the policy tokens") {
		t.Errorf("a cost above the capacity: %v", err)
	}
	expectError(t, "a leaky bucket", w.wait(soon(t), "/hourly", 100), nil)
	expectError(t, "a place that comes too late", w.wait(soon(t), "/hourly", 100), context.DeadlineExceeded)
	w.expectUsed(t, 2, 700)
}

func TestDeniedWaitHoldsUpLaterOnes(t *testing.T) {
	t.Parallel()
	for _, end := range []error{context.Canceled, nil} {
		w := newWorker(t)
		expectError(t, "the first", w.wait(t.Context(), "", 600), nil)
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		large := w.start(ctx, t, 600, 1)
		hurried, stop := context.WithTimeout(t.Context(), 10*time.Millisecond)
		defer stop()
		expectError(t, "a deadline in the line", w.wait(hurried, "", 1), context.DeadlineExceeded)
		expectError(t, "a cost above the capacity", w.wait(t.Context(), "", 1001), client.ErrInvalid)
		_, err := w.WaitCheck(soon(t), client.Request{Client: "bob"})
		expectError(t, "another client", err, nil)
		small := w.start(t.Context(), t, 1, 2)
		w.expectUsed(t, 1, 600)
		if end == nil {
			for _, name := range []string{"requests", "tokens"} {
				_, err = w.Reset(t.Context(), client.Bucket{Policy: name, Request: client.Request{Client: "ada"}})
				expectError(t, "the reset", err, nil)
			}
		} else {
			cancel()
		}
		expectError(t, "the large wait", <-large, end)
		expectError(t, "the small wait", <-small, nil)
		w.expectUsed(t, 2, 601)
		if _, lines := w.WaitingCalls(); lines != 0 {
			t.Errorf("%d lines are left", lines)
		}
	}
}

func TestFallbackPassesADeniedWait(t *testing.T) {
	t.Parallel()
	w := newWorker(t)
	expectError(t, "the first", w.wait(t.Context(), "", 600), nil)
	large := w.start(t.Context(), t, 600, 1)
	w.server.kill(t)
	expectError(t, "with Open", w.wait(soon(t), "", 1, client.OnError(client.Open)), nil)
	w.Close()
	expectError(t, "after Close", <-large, client.ErrClosed)
}
