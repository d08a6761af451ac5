package policy

import (
	"math"
	"strings"
	"time"

	"github.com/rlserver/rlserver/limit"
)

// Temporary reports whether the policy has EXPIRES.
func (p *Policy) Temporary() bool { return p.Expires != 0 || p.ExpiresIn != 0 }

// Expired reports whether the policy's time is over at now, in Unix nanoseconds.
func (p *Policy) Expired(now int64) bool { return p.Expires != 0 && now >= p.Expires }

// ExpiresText returns the value of EXPIRES: an RFC 3339 time in UTC, or a duration if the policy is
// not stored yet. It returns "" for a permanent policy.
func (p *Policy) ExpiresText() string {
	switch {
	case p.ExpiresIn != 0:
		return limit.FormatWindow(p.ExpiresIn)
	case p.Expires != 0:
		return formatTime(p.Expires)
	}
	return ""
}

func formatTime(unixNano int64) string { return time.Unix(0, unixNano).UTC().Format(time.RFC3339Nano) }

// StartingAt returns the rule as it must be stored at now, in Unix nanoseconds: with Expires in
// place of ExpiresIn. It returns an *Error if the rule has already expired.
func (r *Rule) StartingAt(now int64) (*Rule, error) {
	switch {
	case r.Expired(now):
		return nil, invalidf("EXPIRES", "must be in the future, got %s; the server's time is %s", r.ExpiresText(), formatTime(now-now%1e9))
	case r.ExpiresIn == 0:
		return r, nil
	}
	fixed := *r
	fixed.Expires, fixed.ExpiresIn = now-now%limit.MinWindow+r.ExpiresIn, 0
	return &fixed, nil
}

func expiresWord() Word {
	return Word{
		Name: "EXPIRES", Field: "expires", Values: 1,
		Help: "makes the policy temporary: a duration of 1ms to 366d such as 1h, or an RFC 3339 time such as 2030-01-31T09:00:00Z",
		Set: func(p *Policy, values [][]byte) error {
			if d, ok := parseDuration(values[0]); ok {
				p.Expires, p.ExpiresIn = 0, d
				return nil
			}
			t, err := time.Parse(time.RFC3339, strings.ToUpper(strings.Replace(string(values[0]), " ", "T", 1)))
			if err != nil || t.Unix() <= 0 || t.Unix() >= math.MaxInt64/int64(time.Second) {
				return invalidf("EXPIRES", "must be a duration of 1ms to 366d such as 1h, or an RFC 3339 time with a zone such as 2030-01-31T09:00:00Z (1970 to 2261), got %s", quote(values[0]))
			}
			p.Expires, p.ExpiresIn = t.UnixNano(), 0
			return nil
		},
		Get: func(p *Policy) [][]string {
			if p.Temporary() {
				return [][]string{{p.ExpiresText()}}
			}
			return nil
		},
	}
}

// compileExpires validates EXPIRES. StartingAt checks it against the clock.
func compileExpires(r *Rule) error {
	if r.Expires < 0 || r.Expires != 0 && r.ExpiresIn != 0 {
		return invalidf("EXPIRES", "must be either a duration or a time after 1970")
	}
	return checkDuration("EXPIRES", r.ExpiresIn)
}
