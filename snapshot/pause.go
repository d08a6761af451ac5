package snapshot

import (
	"bytes"
	"encoding/binary"
	"math"

	"github.com/rlserver/rlserver/internal/base/wire"
	"github.com/rlserver/rlserver/limit"
	"github.com/rlserver/rlserver/state"
)

// A pause follows its bucket in the form of an unused bucket, as terms do. Releases before 0.7.0 skip it, and know a pause
// only as debt. So the bucket's own record has enough debt to be empty at the end, and the pause has its true state.
const pausePrefix = "\x83\x00"

// pausedAsDebt returns the record that is written for r, which is paused.
func pausedAsDebt(r *state.Record, now int64) *state.Record {
	debt := *r
	debt.Bucket.Reservations = nil // JoinPause would change them
	limit.JoinPause(r.Spec, r.Spec, &debt.Bucket, limit.PauseSpan{End: r.Bucket.Pause.End, Length: math.MaxInt64}, now)
	debt.Bucket.Reservations, debt.Bucket.Pause = r.Bucket.Reservations, limit.PauseSpan{}
	return &debt
}

// pause appends the pause of b, the bucket of the last record.
func (w *Writer) pause(b *limit.Bucket, now int64) {
	key := []byte(pausePrefix)
	for _, n := range [...]int64{min(b.Pause.End-now, limit.MaxWindow), b.Pause.Length, b.A - b.Pause.End, b.B} {
		key = binary.AppendUvarint(key, uint64(n))
	}
	w.appendix(key, &limit.Spec{Algorithm: limit.FixedWindow, Limit: 1, Window: limit.MinWindow, Burst: 1}, now)
}

func isPause(r *state.Record) bool {
	return r.Policy && bytes.HasPrefix(r.Key, []byte(pausePrefix))
}

// readPause gives the pause in key to last.
func readPause(d *decoder, last *state.Record, key []byte, now int64) {
	k := wire.NewReader(key[len(pausePrefix):])
	if d.Require(!last.Gone && storesDebt(last.Spec)); d.Err() != nil {
		return
	}
	spec, b := last.Spec, &last.Bucket
	pause := limit.PauseSpan{End: now + k.AtMost(limit.MaxWindow), Length: k.AtMost(math.MaxInt64)}
	afterEnd, fraction := clampBacklog(&spec, spec.MaxUsed()-spec.Burst, k.AtMost(math.MaxInt64), k.AtMost(spec.Limit-1))
	d.Require(k.End() == nil)
	b.A, b.B = pause.End+afterEnd, fraction
	limit.JoinPause(spec, spec, b, pause, now)
}
