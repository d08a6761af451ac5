package policy

import (
	"bytes"
	"cmp"
	"fmt"
	"iter"
	"slices"
	"strconv"
	"time"

	"github.com/rlserver/rlserver/internal/base/calendar"
	"github.com/rlserver/rlserver/limit"
)

// A client's billing date is the anchor of its record. A new one waits for the end of the current window, so all copies of
// a bucket agree on that end, and a wrong date can be corrected until then without any effect. With monthly windows
// that begin on the 1st, a change on January 20 to the 25th leaves February 1, and the next window ends on February 25.

// lastMinute is the nanoseconds before a window's end in which a new date waits for the next end, because not every
// node may learn of it in time.
const lastMinute = int64(time.Minute)

// takesAnchors reports whether a client's anchor replaces that of r.
func (r *Rule) takesAnchors() bool { return r.Months != 0 && r.Per == nil }

// Schedule returns the windows that a bucket should follow at now: the spec of a policy that charges it, with the anchor
// of its client. since is when that anchor began to apply, in Unix nanoseconds, or 0. ok is false if no policy charges the bucket.
func (v *View) Schedule(bucket []byte, now int64) (spec limit.Spec, since int64, ok bool) {
	r := v.RuleOf(bucket)
	if r == nil {
		return spec, 0, false
	}
	spec, since = v.records.anchoredSpec(r, r.firstValue(bucket), now)
	return spec, since, true
}

// ScheduleOfLeft is Schedule for a bucket that its quota has left, and that was last charged with the spec last.
// Its client's date still applies, because the quota may return.
func (v *View) ScheduleOfLeft(bucket []byte, last limit.Spec, now int64) (spec limit.Spec, since int64) {
	client := clientOf(bucket)
	if !calendar.HasMonths(last.Calendar) || len(v.records.named(client).fields().dates) == 0 {
		return spec, 0
	}
	return v.records.datedSpec(last, client, now)
}

// DateWaits reports whether the client of a bucket has a new date that does not apply yet at now.
func (v *View) DateWaits(bucket []byte, now int64) bool {
	client := clientOf(bucket)
	_, _, until := unpackDates(v.records.named(client).fields().dates)
	return now < until
}

// anchoredSpec returns the spec of rule with the anchor that the client has at now, if that applies to rule. since is
// as for Schedule.
func (r *Records) anchoredSpec(rule *Rule, client []byte, now int64) (spec limit.Spec, since int64) {
	if r == nil || r.anchored == 0 || !rule.takesAnchors() {
		return rule.Spec, 0
	}
	return r.datedSpec(rule.Spec, client, now)
}

func (r *Records) datedSpec(spec limit.Spec, client []byte, now int64) (_ limit.Spec, since int64) {
	f := r.named(client).fields()
	anchor, former, until := unpackDates(f.dates)
	since = max(f.anchorSince, until)
	if now < until {
		anchor, since = former, f.anchorSince
	}
	if len(anchor) > 0 {
		spec.Calendar = calendar.WithAnchor(spec.Calendar, anchor)
	}
	return spec, since
}

// DateWaitsUntil returns the RecordChange.Until for a valid change at now. It is the end of the current window of the client's
// longest quota, or 0 if the change gives no existing record another date, or no quota follows that.
func (v *View) DateWaitsUntil(c *RecordChange, now int64) (until int64) {
	for _, r := range v.datedQuotas(c) {
		spec, _ := v.records.anchoredSpec(r, []byte(c.Name), now)
		until = max(until, windowEnd(spec, now+lastMinute))
	}
	if _, _, waiting := unpackDates(v.records.named([]byte(c.Name)).fields().dates); until != 0 && now < waiting {
		return waiting
	}
	return until
}

// MovesDate reports whether a valid change gives an existing record other billing dates in one of its quotas.
func (v *View) MovesDate(c *RecordChange, now int64) bool {
	return slices.ContainsFunc(v.datedQuotas(c), func(r *Rule) bool {
		record, _ := v.records.Get(c.Name)
		from, to := record.anchorAt(now), c.anchorAfter(record.Anchor)
		return !calendar.SameDates(r.Months, cmp.Or(from, r.Anchor), cmp.Or(to, r.Anchor))
	})
}

// datedQuotas returns the quotas that follow the date of an existing record, if c changes that. Their buckets must be
// the client's both before and after c: a bucket that only a new tier selects has no window to wait for.
func (v *View) datedQuotas(c *RecordChange) (quotas []*Rule) {
	old := v.records.named([]byte(c.Name))
	if old == nil || c.Delete {
		return nil
	}
	if anchor, _, _ := unpackDates(old.fields().dates); c.anchorAfter(string(anchor)) == string(anchor) {
		return nil
	}
	next, _ := c.appliedTo(old.unpack(), 0) // Apply reports an error
	var before, after Request
	old.applyTo(&before)
	pack(&next).applyTo(&after)
	former := map[string]bool{}
	for combination := range v.combinationsFor(&before) {
		r := combination.rule
		if r.takesAnchors() && v.unmetBy(r, &before) == "" {
			former[r.keyPrefix] = true
		}
		if r.takesAnchors() && v.unmetBy(r, &after) == "" {
			quotas = append(quotas, r)
		}
	}
	return slices.DeleteFunc(quotas, func(r *Rule) bool { return !former[r.keyPrefix] })
}

// anchorAfter returns the anchor that the valid change c gives a record that has the given one.
func (c *RecordChange) anchorAfter(anchor string) string {
	switch {
	case c.Anchor != nil:
		anchor, _ = normalAnchor(*c.Anchor) // Check has accepted it
	case c.Replace:
		anchor = ""
	}
	return anchor
}

// anchorAt returns the anchor that applies at now.
func (r *Record) anchorAt(now int64) string {
	if now < r.Until {
		return r.Former
	}
	return r.Anchor
}

// setAnchor changes the anchor at the time now. until is RecordChange.Until. Stored Raft logs depend on these rules.
func (r *Record) setAnchor(anchor string, until, now int64) {
	waits, exists := now < r.Until, r.Version != 0
	switch {
	case anchor == r.Anchor:
	case waits && anchor == r.Former:
		r.Former, r.Until = "", 0
	case waits:
	case exists && until != 0:
		r.Former, r.AnchorSince, r.Until = r.Anchor, max(r.AnchorSince, r.Until), until
	default:
		r.Former, r.AnchorSince, r.Until = "", now, 0
	}
	r.Anchor = anchor
}

// HasFormerDates reports whether any record has Until.
func (r *Records) HasFormerDates() bool { return r != nil && r.deferred > 0 }

// WithFormerDates iterates over the records that have Until, in name order.
func (r *Records) WithFormerDates() iter.Seq[Record] {
	return func(yield func(Record) bool) {
		if r.HasFormerDates() {
			recordsIn(r.names).Scan(func(p packedRecord) bool {
				return !bytes.Contains(p.fields().dates, []byte(waitMark)) || yield(p.unpack())
			})
		}
	}
}

// waitMark follows the anchor in the dates of a packedRecord that has Until. No anchor contains it.
const waitMark = ">"

// packDates returns Anchor, Former and Until as one text. It is only Anchor unless Until is set, because
// nodes of release 0.8.0 compare the checksums of records.
func (r *Record) packDates() string {
	if r.Until == 0 {
		return r.Anchor
	}
	return fmt.Sprintf("%s%s%s,%d", r.Anchor, waitMark, r.Former, r.Until)
}

func unpackDates(dates []byte) (anchor, former []byte, until int64) {
	anchor, wait, waits := bytes.Cut(dates, []byte(waitMark))
	if waits {
		former, wait, _ = bytes.Cut(wait, []byte(","))
		until, _ = strconv.ParseInt(string(wait), 10, 64) // packDates has written it
	}
	return anchor, former, until
}
