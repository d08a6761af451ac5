package policy

import (
	"bytes"
	"io"
	"strings"
	"testing"

	"github.com/rlserver/rlserver/limit"
)

func TestNewWords(t *testing.T) {
	const base = "p LIMIT 5 WINDOW 31d ALGO fixed-window "
	old := mustRead(t, base)
	if old.NewWord() != "" || old.Spec.Calendar != nil {
		t.Errorf("a plain policy has the new word %q and the calendar %v", old.NewWord(), old.Spec.Calendar)
	}
	for word, diff := range map[string]string{
		"WINDOW 1mo":        "WINDOW 31d -> 1mo",
		"ANCHOR 2026-01-31": "ANCHOR 2026-01-31",
		"ZONE UTC":          "ZONE UTC",
		"COST tokens":       "COST tokens",
		"ALGO concurrency":  "ALGO fixed-window -> concurrency",
	} {
		r := mustRead(t, base+word)
		if got := r.NewWord(); got != word {
			t.Errorf("NewWord is %q, want %q", got, word)
		}
		if got := new(View).Set(old).Diff([]*Rule{r}, false); len(got) != 1 || got[0].String() != "~ p  "+diff {
			t.Errorf("%s: the changes are %v", word, got)
		}
		// Of these options, only COST makes sameRequests false, which keeps a bucket's owner from
		// applying its newer policy to a forwarded request. The owner could apply a new limit, but lacks
		// the request's attributes to compute a new cost.
		if got := r.sameRequests(&old.Policy); got != (r.Cost == "") {
			t.Errorf("%s: sameRequests is %v", word, got)
		}
		for _, write := range []func(io.Writer, []*Rule) error{WriteYAML, WriteJSON} {
			var text bytes.Buffer
			if err := write(&text, []*Rule{r}); err != nil {
				t.Fatal(err)
			}
			if set, _, err := CheckSet(&text, limit.DefaultBounds()); err != nil || !set[0].Equal(&r.Policy) || set[0].Spec != r.Spec {
				t.Errorf("%s is read back as %v, %v", word, set, err)
			}
		}
	}
}

func TestCalendarInYAML(t *testing.T) {
	for field, want := range map[string]string{
		"":                             "1mo 2024-01-01 UTC",
		"anchor: 2026-01-31":           "1mo 2026-01-31 UTC",
		"anchor: 2026-01-31T09:00":     "1mo 2026-01-31T09:00 UTC",
		"anchor: 2026-01-31 09:00:00":  "1mo 2026-01-31T09:00 UTC",
		"zone: europe/berlin":          "1mo 2024-01-01 Europe/Berlin",
		"anchor: 2026-01-31T09:00:00Z": "line 4: ANCHOR must be a date",
		"zone: Local":                  "line 4: ZONE must be an IANA",
	} {
		var got string
		if r, err := ReadOne([]byte("limit: 5\nwindow: 1mo\nalgo: fixed-window\n"+field), "p", limit.DefaultBounds()); err != nil {
			got = err.Error()
		} else {
			got = r.Spec.Calendar.Text
		}
		if !strings.HasPrefix(got, want) {
			t.Errorf("%q: got %q, want %q", field, got, want)
		}
	}
}

func TestMonthsOutOfRange(t *testing.T) {
	for _, months := range []int{-1, 13} {
		_, err := Compile(Policy{Name: "p", Limit: 1, Months: months, Algorithm: limit.FixedWindow}, limit.DefaultBounds())
		if err == nil || !strings.Contains(err.Error(), "1 to 12 months") {
			t.Errorf("%d months: got %v", months, err)
		}
	}
}
