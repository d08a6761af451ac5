package ops

import (
	"context"
	"errors"
	"strings"
	"testing"

	"github.com/rlserver/rlserver/limit"
	"github.com/rlserver/rlserver/policy"
	"github.com/rlserver/rlserver/report/activity"
)

// listedBuckets can only list buckets.
type listedBuckets struct {
	Buckets
	list func(ctx context.Context, name, from string) (activity.UsagePage, error)
}

func (b listedBuckets) ListUsage(ctx context.Context, name, from string, _ bool) (activity.UsagePage, error) {
	return b.list(ctx, name, from)
}

func TestEffects(t *testing.T) {
	read := func(text string) []*policy.Rule {
		set, _, err := policy.CheckSet(strings.NewReader("policies: ["+text+"]"), limit.DefaultBounds())
		if err != nil {
			t.Fatal(err)
		}
		return set
	}
	quota := func(name, more string) string {
		return "{name: " + name + ", limit: 9, algo: fixed-window, " + more + "},"
	}
	// Each policy has two pages of three buckets, unless its name says otherwise.
	list := func(_ context.Context, name, from string) (page activity.UsagePage, _ error) {
		switch {
		case name == "idle":
			return page, nil
		case name == "down", name == "half" && from != "":
			return page, errors.New("no answer")
		case from == "":
			page.Next = "2"
		}
		page.Usage = make([]activity.Usage, 3)
		return page, nil
	}
	core := Core{Buckets: listedBuckets{list: list}, Missing: func() activity.Missing { return activity.Missing{} }}
	month := quota("m", "window: 1mo")
	free, pro := quota("free", "window: 1y, bucket: b, tier: free"), quota("pro", "window: 1y, bucket: b, tier: pro")
	for _, c := range [][3]string{
		{month, quota("m", "window: 1m"), "policy m: ends the month of 6 clients"},
		{month, quota("m", "window: 1mo, bucket: other"), "policy m: ends the month of 6 clients"},
		{month, quota("renamed", "window: 1mo"), "policy m: ends the month of 6 clients"},
		{month, quota("m", "window: 1mo, zone: Asia/Tokyo"), "policy m: moves the end of the month of 6 clients"},
		{month, strings.Replace(month, "9", "5", 1), ""},
		{free + pro, "", "policy free: ends the year of 6 clients"},
		{free + pro, free, ""},
		{quota("m", "window: 3mo, per: [org]"), "", "policy m: ends the 3mo window of 6 buckets"},
		{quota("m", "window: 1h"), "", ""},
		{quota("idle", "window: 1d"), "", ""},
		{quota("half", "window: 1d"), "", "policy half: ends the day of at least 3 clients"},
		{quota("down", "window: 1d"), "", "policy down: ends the day of an unknown number of clients"},
	} {
		before, after := new(policy.View).Set(read(c[0])...), read(c[1])
		got := core.effects(t.Context(), new(policy.View).Set(after...), before.Diff(after, false))
		if strings.Join(got, "\n") != c[2] {
			t.Errorf("from %s to %s: got %q, want %q", c[0], c[1], got, c[2])
		}
	}
}
