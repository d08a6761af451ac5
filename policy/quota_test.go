package policy

import "testing"

const aMonth = " LIMIT 100 WINDOW 1mo ALGO fixed-window"

// exactView is like viewOf, but appends nothing.
func exactView(t *testing.T, texts ...string) *View {
	t.Helper()
	v := &View{}
	for _, text := range texts {
		v = v.Set(mustRead(t, text))
	}
	return v
}

func TestQuotaEffect(t *testing.T) {
	for _, test := range []struct {
		old, next string
		want      QuotaEffect
	}{
		{"p LIMIT 1 WINDOW 23h", "q LIMIT 1 WINDOW 1s", QuotaUnchanged},
		{"p LIMIT 1 WINDOW 1d ALGO concurrency", "q LIMIT 1 WINDOW 1s", QuotaUnchanged},
		{"p LIMIT 1 WINDOW 1d", "p LIMIT 1 WINDOW 2d", QuotaUnchanged},
		{"p" + aMonth, "p LIMIT 5 WINDOW 1mo ALGO fixed-window", QuotaUnchanged},
		{"p" + aMonth, "q BUCKET p" + aMonth, QuotaUnchanged},
		{"p" + aMonth, "q" + aMonth, QuotaDeleted},
		{"p" + aMonth, "p LIMIT 0 CLIENT c", QuotaDeleted},
		{"p" + aMonth, "p LIMIT 100 WINDOW 1m ALGO fixed-window", QuotaShortened},
		{"p" + aMonth, "q BUCKET p LIMIT 100 WINDOW 7d", QuotaShortened},
		{"p" + aMonth, "p BUCKET b" + aMonth, QuotaMoved},
		{"p" + aMonth, "p PER tier" + aMonth, QuotaMoved},
		{"p" + aMonth, "p PREFIX4 24" + aMonth, QuotaMoved},
		{"p" + aMonth, "p ANCHOR 2026-01-05" + aMonth, QuotaRescheduled},
		{"p" + aMonth, "p LIMIT 100 WINDOW 31d", QuotaRescheduled},
	} {
		after := exactView(t, test.next)
		change := Change{"p", mustRead(t, test.old), after.Get("p")}
		if got := change.QuotaEffect(after); got != test.want {
			t.Errorf("%s -> %s: got %d, want %d", test.old, test.next, got, test.want)
		}
	}
}
