// Package httpresult turns a result of the decision engine into what rate limit headers report, and an
// error into a status and a problem. So visitors get the same responses through forward-auth and through Envoy.
package httpresult

import (
	"time"

	"github.com/rlserver/rlserver/decide"
	"github.com/rlserver/rlserver/internal/request/httprate"
	"github.com/rlserver/rlserver/limit"
)

// Decision converts a result that arrived now. from is the time from which d.Reset counts.
func Decision(result *decide.Result, now time.Time) (d httprate.Decision, from time.Time) {
	d = httprate.Decision{
		Allowed: result.Allowed > 0, Policy: "default", Remaining: result.Remaining,
		Wait: time.Duration(result.WaitMS) * time.Millisecond, Reset: time.Duration(result.ResetMS) * time.Millisecond,
	}
	if rule := result.Rule; rule != nil {
		d.Policy, d.Units, d.Window = rule.Name, rule.PerWindow(), time.Duration(rule.Window)
		d.Lease = rule.Algorithm == limit.Concurrency
		d.Fixed = rule.Algorithm == limit.FixedWindow && result.Source != decide.SourceFallback
	}
	if !d.Fixed {
		return d, now
	}
	// A penalty can outlast the window, and ends at any time. ResetMS is rounded up at most twice.
	penalty := time.Duration(result.Rule.Penalty)
	if result.Allowed == 0 && penalty > 0 && result.ResetMS <= penalty.Milliseconds()+2 {
		return d, now
	}
	return d, httprate.FixedWindowTime(now, d.Window)
}
