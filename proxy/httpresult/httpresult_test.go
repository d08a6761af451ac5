package httpresult

import (
	"net/http"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rlserver/rlserver/decide"
	"github.com/rlserver/rlserver/internal/request/httprate"
	"github.com/rlserver/rlserver/limit"
	"github.com/rlserver/rlserver/policy"
)

// TestResetHeader checks that only the end of a fixed window is rounded down to its second.
func TestResetHeader(t *testing.T) {
	const second, next = "946684860", "946684861" // the clock starts at 946684800
	fixed := func(window, penalty time.Duration) policy.Policy {
		return policy.Policy{Algorithm: limit.FixedWindow, Limit: 1, Window: int64(window), Penalty: int64(penalty)}
	}
	synctest.Test(t, func(t *testing.T) {
		for _, c := range []struct {
			name   string
			policy policy.Policy
			source decide.Source
			want   string
		}{
			{"a fixed window", fixed(time.Hour, 0), decide.SourceOwner, second},
			{"a cached denial", fixed(time.Hour, 0), decide.SourceDenialCache, second},
			{"a penalty that ends first", fixed(time.Hour, time.Second), decide.SourceOwner, second},
			{"a penalty that may end last", fixed(time.Hour, time.Hour), decide.SourceOwner, next},
			{"a fallback", fixed(time.Hour, 0), decide.SourceFallback, next},
			{"a window that ends within a second", fixed(time.Hour+time.Millisecond, 0), decide.SourceOwner, next},
			{"a token bucket", policy.Policy{Limit: 1, Window: int64(time.Hour)}, decide.SourceOwner, next},
		} {
			result := decide.Result{Decision: limit.Decision{ResetMS: 60_001}, Rule: &policy.Rule{Policy: c.policy}, Source: c.source}
			h := http.Header{}
			d, from := Decision(&result, time.Now())
			httprate.WriteFields(h, &d, from)
			if got := h.Get("X-RateLimit-Reset"); got != c.want {
				t.Errorf("%s: got %s, want %s", c.name, got, c.want)
			}
		}
	})
}

// TestEffectiveWindow checks the header RateLimit of a month that ends in 4 days.
func TestEffectiveWindow(t *testing.T) {
	const day = 24 * time.Hour
	for _, c := range []struct {
		algorithm limit.Algorithm
		source    decide.Source
		want      string
	}{
		{limit.FixedWindow, decide.SourceOwner, `"a";a=9999;w=345600`},
		{limit.FixedWindow, decide.SourceFallback, `"a";a=9999;w=2678133`},
		{limit.TokenBucket, decide.SourceOwner, `"a";a=9999;w=2678133`},
	} {
		result := decide.Result{
			Decision: limit.Decision{Allowed: 1, Remaining: 9999, ResetMS: (4 * day).Milliseconds()},
			Rule:     &policy.Rule{Policy: policy.Policy{Name: "a", Algorithm: c.algorithm, Limit: 10_000, Window: int64(31 * day)}},
			Source:   c.source,
		}
		h := http.Header{}
		d, from := Decision(&result, time.Now())
		httprate.WriteFields(h, &d, from)
		if got := h.Get("RateLimit"); got != c.want {
			t.Errorf("%s from source %d: got %s, want %s", c.algorithm, c.source, got, c.want)
		}
	}
}
