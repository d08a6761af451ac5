package policy

import (
	"cmp"
	"fmt"
	"iter"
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

// CapWait returns the rule's decision d at now. If d is a denial, its wait ends when the rule
// expires at the latest.
func (r *Rule) CapWait(d limit.Decision, now int64) limit.Decision {
	if r.Expires == 0 || d.Allowed > 0 {
		return d
	}
	const millisecond = int64(time.Millisecond)
	if left := max(1, (r.Expires-now+millisecond-1)/millisecond); d.WaitMS < 0 || d.WaitMS > left {
		d.WaitMS = left
	}
	return d
}

// Active is like Get, but returns nil for a policy that has expired at now.
func (v *View) Active(name string, now int64) *Rule {
	if r := v.Get(name); r != nil && !r.Expired(now) {
		return r
	}
	return nil
}

// Temporary iterates over the policies with EXPIRES, in the order in which they expire.
func (v *View) Temporary() iter.Seq[*Rule] {
	return func(yield func(*Rule) bool) {
		if v.Len() > 0 {
			expiringIn(v.byExpiry).Scan(yield)
		}
	}
}

func lessByExpiry(a, b *Rule) bool {
	return cmp.Or(cmp.Compare(a.Expires, b.Expires), strings.Compare(a.Name, b.Name)) < 0
}

// KeepsPermanent returns an *Error if one of the rules is temporary, and has the name of a permanent policy.
// Only new writes are checked, because the Raft log of an earlier release may have such a change.
func (v *View) KeepsPermanent(rules ...*Rule) error {
	for _, r := range rules {
		if old := v.Get(r.Name); old != nil && r.Temporary() && !old.Temporary() {
			return invalidf("EXPIRES", "needs a name of its own: the policy %s is permanent, and would not return; "+
				"choose another name, or delete that policy first", quote(r.Name))
		}
	}
	return nil
}

// maxNotes limits the notes that Applicable returns.
const maxNotes = 100

// Applicable prepares the policies of a file for Diff. It returns those that have not expired at
// now, so that the same file can be applied again later. It also returns notes for the operator: on
// the policies of the file that have no effect, and on the temporary policies of v, which stay.
func (v *View) Applicable(set []*Rule, now int64) (current []*Rule, notes []string) {
	omitted := 0
	note := func(format string, r *Rule) {
		if len(notes) == maxNotes {
			omitted++
			return
		}
		notes = append(notes, fmt.Sprintf(format, r.Name, r.ExpiresText()))
	}
	noted := map[string]bool{}
	for _, r := range set {
		if r.Expired(now) {
			note("policy %s of the file is not applied, because it expired at %s", r)
			continue
		}
		current = append(current, r)
		if old := v.Get(r.Name); old != nil && old.Temporary() && !old.Equal(&r.Policy) {
			noted[r.Name] = true
			note("policy %s of the file is not applied, because a temporary policy has that name until %s; apply the file again after that, or delete the policy first", old)
		}
	}
	for r := range v.Temporary() {
		if !noted[r.Name] && !r.Expired(now) {
			note("temporary policy %s stays until %s", r)
		}
	}
	if omitted > 0 {
		notes = append(notes, fmt.Sprintf("%d more temporary policies are left alone", omitted))
	}
	return current, notes
}

func expiresWord() Word {
	return Word{
		Name: "EXPIRES", Field: "expires", Values: 1,
		Help: "says when the policy ends, as a duration from 1ms to 366d, or as an RFC 3339 time such as " +
			"2030-01-31T09:00:00Z",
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
		Get: func(p *Policy) [][]string { return valueIf(p.Temporary(), p.ExpiresText()) },
	}
}

// compileExpires validates EXPIRES. StartingAt checks it against the clock.
func compileExpires(r *Rule) error {
	if r.Expires < 0 || r.Expires != 0 && r.ExpiresIn != 0 {
		return invalidf("EXPIRES", "must be either a duration or a time after 1970")
	}
	return checkDuration("EXPIRES", r.ExpiresIn)
}
