package recordfile

import (
	"strings"
	"testing"

	"github.com/rlserver/rlserver/limit"
	"github.com/rlserver/rlserver/policy"
)

func TestMovedDates(t *testing.T) {
	for _, c := range []struct {
		rule, before, after string
		want                int
	}{
		{"1mo", "2026-03-05", "", 3},
		{"1mo", "", "2026-03-05", 3},
		{"1mo", "2026-03-01", "", 0},
		{"1mo", "2026-03-01T09:00", "", 3},
		{"1mo", "2026-01-31", "2025-03-31", 0},
		{"1mo", "2026-01-31", "2026-02-28", 3},
		{"1mo", "2026-01-31", "2026-03-03", 3},
		{"1mo, anchor: 2020-01-05", "2026-03-05", "", 0},
		{"1mo, anchor: 2020-01-05", "2026-03-01", "", 3},
		{"3mo", "2026-03-01", "", 3},
		{"3mo", "2026-04-01", "", 0},
		{"1mo, per: tenant", "2026-03-01", "", 3},
		{"1h", "2026-03-01", "", 3},
	} {
		text := "policies: [{name: p, limit: 1, algo: fixed-window, window: " + c.rule + "}]"
		rules, _, err := policy.CheckSet(strings.NewReader(text), limit.DefaultBounds())
		if err != nil {
			t.Fatal(err)
		}
		h := newHarm(func() []*policy.Rule { return rules })
		for range 3 {
			h.count(&policy.Record{Anchor: c.before}, &policy.Record{Anchor: c.after})
		}
		if got := h.MovedDates; got != c.want {
			t.Errorf("%+v: got %d", c, got)
		}
	}
}
