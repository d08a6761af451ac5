package node

import (
	"bytes"
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/rlserver/rlserver/limit"
	"github.com/rlserver/rlserver/node/config"
	"github.com/rlserver/rlserver/policy"
)

func TestLossIsLoggedOnce(t *testing.T) {
	const second, begin = int64(time.Second), int64(1000 * time.Hour)
	store, err := newBuckets(&config.Config{SweepIdle: time.Minute}, 1<<30, 0)
	noError(t, err)
	var out bytes.Buffer
	l := lossLog{log: slog.New(slog.NewTextHandler(&out, nil)), buckets: store, serves: func(slot uint16) bool { return slot < 100 }}
	view := new(policy.View)
	set := func(name string, onLoss policy.OnLoss) {
		rule, err := policy.Compile(policy.Policy{Name: name, Limit: 5, Window: 900 * second, OnLoss: onLoss}, limit.DefaultBounds())
		noError(t, err)
		view = view.Set(rule)
	}
	expect := func(why string, at int64, want string) {
		t.Helper()
		out.Reset()
		l.report(view, begin+at)
		if got := out.String(); !strings.Contains(got, want) || (got == "") != (want == "") {
			t.Errorf("%s: logged %q, want %q", why, got, want)
		}
	}

	set("lenient", policy.OnLossKeep)
	store.Lose(1, begin)
	expect("no strict policy", 0, "")
	set("payments", policy.OnLossEmpty)
	expect("a strict policy", second, "policies=payments full-in=14m59s")
	expect("the same loss", second, "")
	store.Lose(2, begin+second)
	expect("another slot of the same loss", 2*second, "")
	store.Lose(100, begin+60*second)
	expect("the slot of another node", 60*second, "")
	store.Lose(1, begin+90*second)
	expect("a second loss", 90*second, "ONLOSS empty")
	store.Lose(1, begin+100*second)
	expect("the buckets have refilled", 1000*second, "")
}
