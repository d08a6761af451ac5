package client_test

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/rlserver/rlserver/client"
	"github.com/rlserver/rlserver/internal/testing/servertest"
)

func reserveForAda(t *testing.T, c *client.Client) *client.Reservation {
	t.Helper()
	r, err := c.ReserveCheck(t.Context(), client.Request{Client: "ada"}, 1)
	if err != nil || !r.Allowed {
		t.Fatalf("got %+v, %v", r, err)
	}
	t.Cleanup(func() { _ = r.Release(t.Context()) })
	return r
}

func TestUndosLeaveRoomForSettlements(t *testing.T) {
	t.Parallel()
	p, err := servertest.NewProxy(servertest.Drop, "40", newServer(t).addr)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(p.Close)
	var dropped atomic.Int32
	events := client.Events{ReservationFailed: func(_ string, cause error) {
		if strings.Contains(cause.Error(), "waiting for a retry") {
			dropped.Add(1)
		}
	}}
	c := newClient(t, client.Options{Addrs: p.Addrs, Fallback: client.Closed, Events: events})
	r := reserve(t, c, "settled", yearly(100), 1)
	c.FillUndoBudget()
	reserve(t, c, "undone", yearly(100), 40)
	if dropped.Swap(0) != 1 {
		t.Error("an undo exceeded its budget")
	}
	if d, _ := r.Settle(t.Context(), 40); d.Source != client.FellBack || dropped.Load() != 0 {
		t.Errorf("the settlement is not retried: %+v", d)
	}
}

func TestLeaseLookupStopsAfterRefusal(t *testing.T) {
	t.Parallel()
	users := filepath.Join(t.TempDir(), "users")
	if err := os.WriteFile(users, []byte("user default on nopass ~* +@decide\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	counter, err := servertest.NewProxy(servertest.Delay, "RL.EXPLAIN", newServer(t, "--acl-file", users).addr)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(counter.Close)
	counter.Heal()
	renew := reserveForAda(t, newClient(t, client.Options{Addrs: counter.Addrs})).RenewByHand(t.Context())
	_, _ = renew()
	before := counter.Sent()
	if lease, err := renew(); lease != time.Second || err != nil || before == 0 || counter.Sent() != before {
		t.Errorf("lease %s, %v; %d lookups, then %d", lease, err, before, counter.Sent())
	}
}

func TestLeaseLookupAfterDenial(t *testing.T) {
	t.Parallel()
	c, _ := withServer(t, client.Options{}, client.Policy{Name: "long", Limit: concurrent(9, 5*time.Minute)})
	renew := reserveForAda(t, c).RenewByHand(t.Context())
	if _, err := renew(); err != nil {
		t.Fatal(err)
	}
	setPolicy(t, c, client.Policy{Name: "short", Limit: concurrent(1, time.Minute)})
	reserveForAda(t, c)
	for _, want := range []time.Duration{5 * time.Minute, time.Minute} {
		if lease, err := renew(); lease != want || err == nil {
			t.Errorf("lease %s, %v; want %s and a denial", lease, err, want)
		}
	}
}

func TestReserveRefusesAtMostWithAttrs(t *testing.T) {
	t.Parallel()
	c, _ := withServer(t, client.Options{})
	for _, attrs := range [][]client.Attr{nil, {{Name: "tokens", Value: "40"}}} {
		_, err := c.ReserveCheck(t.Context(), client.Request{Client: "ada", Attrs: attrs}, 1, client.AtMost())
		if errors.Is(err, client.ErrInvalid) != (attrs != nil) {
			t.Errorf("attributes %v: error %v", attrs, err)
		}
	}
}
