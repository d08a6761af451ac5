package state

import (
	"bytes"
	"cmp"

	"github.com/rlserver/rlserver/limit"
	"github.com/rlserver/rlserver/policy"
)

// A closed window is a fixed window with the units and the limit of an ended one. It begins when that ended, and
// lasts until the next boundary. So it expires, travels and merges like any bucket, and every release can read it.

// maxDrift is the most nanoseconds by which transfers between nodes are taken to have moved a window without a
// calendar. It is less than any difference between time zones.
const maxDrift = 600 * 1_000_000_000

// Window is a fixed window that has ended.
type Window struct {
	Start, End int64 // Unix nanoseconds
	Limit      int64 // at the last charge, with any grant
	Overage    int64 // at the last charge; see limit.Spec.Overage
	Used       int64 // it can exceed Limit
}

// compare orders windows by their ends, and copies of one window by their units.
func (w Window) compare(other Window) int {
	return cmp.Or(cmp.Compare(w.End, other.End), cmp.Compare(w.Used, other.Used))
}

// closedKey returns the key of the closed window of a bucket or a kept count.
func closedKey(key []byte) []byte {
	if k := kindOf(key); k == keptKind {
		return k.rekey(key, keptClosedKind)
	}
	return bucketKind.rekey(key, closedKind)
}

// keepsPrevious reports whether r is the bucket or the kept count of a quota with fixed windows.
func (r *Record) keepsPrevious() bool {
	ofDomain := bytes.HasPrefix(r.Key, []byte{0})
	return policy.KeepsPrevious(r.Spec) && (r.kind() == bucketKind && !ofDomain || r.kind() == keptKind)
}

// closed returns r as a closed window. It returns nil unless r's window has ended, and the next one has not.
func (r *Record) closed(now int64) *Record {
	if r.Bucket.B == 0 || now-r.Bucket.A < r.Spec.Window || !r.keepsPrevious() {
		return nil
	}
	spec, end := r.Spec, boundary(r.Spec, r.Bucket.A+r.Spec.Window)
	if spec.Calendar != nil {
		_, next := spec.Calendar.Window(end)
		spec.Window = min(next-end, limit.MaxWindow)
	}
	if now-end >= spec.Window {
		return nil
	}
	closed := &Record{Key: closedKey(r.Key), Policy: true, Spec: spec, Bucket: limit.Bucket{A: end, B: r.Bucket.B}}
	for _, base := range r.Bases {
		units := limit.Used(base.Spec, &base.Bucket, closed.window().Start+maxDrift) // 0 for an earlier window
		closed.Bases = append(closed.Bases, Base{base.Version, spec, limit.Bucket{A: end, B: units}})
	}
	return closed
}

// window returns what the closed window r stands for, or a zero Window if r is nil.
func (r *Record) window() Window {
	if r == nil {
		return Window{}
	}
	end := boundary(r.Spec, r.Bucket.A)
	start := limit.WindowStart(r.Spec, limit.Bucket{A: end - r.Spec.Window})
	return Window{Start: start, End: end, Limit: r.Spec.Limit, Overage: r.Spec.Overage(), Used: r.Bucket.B}
}

// follows reports whether r, which may be a closed window, has the windows of spec.
func (r *Record) follows(spec limit.Spec) bool {
	return r.Spec.Calendar == spec.Calendar && (spec.Calendar != nil || limit.SameWindows(r.Spec, spec))
}

// withUnits returns a bucket with the key of r, which has spec and the given used units.
func (r *Record) withUnits(spec limit.Spec, units, now int64) *Record {
	converted := Record{Key: r.Key, Policy: r.Policy, Strict: r.Strict, Spec: spec}
	limit.Count(spec, &converted.Bucket, now, units)
	return &converted
}

// boundary returns the end of a window of spec without its drift, in whole milliseconds.
func boundary(spec limit.Spec, end int64) int64 {
	if drift := (end+maxDrift)%spec.Window - maxDrift; spec.Calendar == nil && drift < maxDrift {
		return end - drift
	}
	return end - end%limit.MinWindow
}
