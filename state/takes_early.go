package state

import (
	"github.com/rlserver/rlserver/limit"
	"github.com/rlserver/rlserver/policy"
)

// A slot keeps the records of early charges for all of takeTTL. So it takes none while it has recorded
// maxRecentTakes charges within recentTakesTime, which would fill half of its list in takeTTL.
const (
	maxEarlyTakes   = 8 * maxTakes // replaces maxTakes while an early charge can be given back
	maxRecentTakes  = maxEarlyTakes / 16
	recentTakesTime = takeTTL / 8
)

// TakeEarly is a peek, like DecideAll with req.Peek, unless all buckets have ample room and GiveBack could undo
// their charges. Then it is Take. It reports whether it has charged, and evicts no bucket for a new one.
func (s *Store) TakeEarly(id TakeID, asks []Ask, req limit.Request, now int64, out []limit.Decision) (charged bool, err error) {
	if id.By == 0 {
		return false, errNoTakeID
	}
	req.Peek = false
	charged, err = s.decideMulti(nil, taking{id: id, early: true}, asks, req, now, out)
	s.countError(err)
	return charged, err
}

// decideEarly is decideParts for TakeEarly, and reports whether it has charged.
func (s *Store) decideEarly(t *multiDecide, out []limit.Decision) (charged bool) {
	t.lock()
	// An error concerns only the charge, and the later Take reports it.
	need, allowed, err := s.peekAll(t, s.followDetours(t), out)
	charged = allowed && err == nil
	for i := range t.parts {
		charged = charged && s.mayChargeEarly(&t.parts[i], &out[i])
	}
	grown := int64(0)
	if charged = charged && (need == 0 || s.memory.reserve(need)); charged {
		grown = s.chargeAll(t, out) - need
	}
	s.unlockAndEvict(t, grown, out)
	return charged
}

// mayChargeEarly reports whether TakeEarly may charge p's bucket, whose peek has returned d.
func (s *Store) mayChargeEarly(p *part, d *limit.Decision) bool {
	if !p.charges {
		return true
	}
	sl := p.slot
	if p.detours != nil || s.gapsOf(sl) != nil || windowEndsSoon(p.spec, d) {
		return false
	}
	// A give-back undoes no conversion. The settlement of an earlier request would let the charge refill sooner.
	if e := p.entry; e != nil && (*s.specs.at(e.bits) != p.spec || sl.bucket(e).Reservations != nil) {
		return false
	}
	takes := sl.takeRecords()
	if n := len(takes) - maxRecentTakes; n >= 0 && p.now-takes[n].at < recentTakesTime {
		return false
	}
	available := d.Remaining + p.req.Cost
	inDoubt := min(sl.earlyUnits(p.hash, p.now).sum(), d.Limit-available)
	ask := Ask{Spec: p.spec, Penalty: p.penalty}
	return ask.MayChargeEarly(p.req, available, inDoubt)
}

// windowEndsSoon reports whether a give-back could find the charge d in a window that has ended, and still counts.
func windowEndsSoon(spec limit.Spec, d *limit.Decision) bool {
	left := (d.ResetMS - 1) * 1e6
	if spec.Algorithm == limit.SlidingWindow {
		return left-spec.Window <= takeTTL // the bucket is full when the next window ends
	}
	return policy.KeepsPrevious(spec) && left <= takeTTL
}

// earlyUnits counts the units of a bucket's early charges in two successive periods of takeTTL. So it includes
// all that can still be given back.
type earlyUnits struct{ current, previous int64 }

func (u earlyUnits) sum() int64 { return u.current + u.previous }

// earlyUnits returns the count of the bucket with the given hash. The bucket's newest record has it.
func (sl *slot) earlyUnits(hash uint64, now int64) earlyUnits {
	takes := sl.takeRecords()
	for i := len(takes) - 1; i >= 0 && now-takes[i].at <= takeTTL; i-- {
		switch t := &takes[i]; {
		case t.hash != hash:
		case now/takeTTL > t.at/takeTTL:
			return earlyUnits{previous: t.earlyUnits.current}
		default:
			return t.earlyUnits
		}
	}
	return earlyUnits{}
}
