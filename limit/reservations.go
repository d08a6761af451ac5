package limit

import "slices"

// A bucket keeps a request ID for Spec.Window after its last call, but at most for QuotaTTL, and at least for InFlightTTL
// or, once the request has ended, EndedTTL. Concurrency uses exactly Spec.Window and EndedTTL. All are nanoseconds.
const (
	InFlightTTL = 600 * second
	EndedTTL    = 10 * second
	QuotaTTL    = 24 * 3600 * second
)

// maxEnded is how many of the newest ended requests a bucket is sure to keep. It bounds their memory to about 28 MB,
// and with it the time for which a copy or a compaction locks the bucket's slot.
const maxEnded = 500_000

// Reply is stored when a request ends, so that a retry with the same ID gets the same Decision. It
// holds only the fields that cannot be calculated again.
type Reply struct{ Remaining, ResetMS int64 }

// Reservations holds the request IDs of one bucket: the charges of requests that have not ended, and
// the replies of recently ended ones. A nil *Reservations is empty. Even lookups modify it, so it is
// not safe for concurrent use.
type Reservations struct {
	inFlight   chargeList
	ended      idTable[Reply]
	endedCount uint64 // number of replies ever added to ended; lets Copy find the new ones

	// Times in Unix nanoseconds.
	lastCall   int64 // the latest call with an ID
	lastCharge int64 // the latest charge, with or without an ID; never before lastCall

	lastTrim uint32 // when Trim last freed expired IDs, in Unix seconds
	raises   uint32 // changes whenever a request in flight gets more units; see GiveBack

	// Most buckets have few IDs, so the first entries need no allocation of their own.
	firstCharge  [1]IDEntry[Charge]
	firstReplies [3]IDEntry[Reply]

	_ [16]byte // aligns the struct to four CPU cache lines
}

// reservationsBytes is the allocation for a Reservations struct. A test verifies it.
const reservationsBytes = 256

func newReservations() *Reservations {
	r := new(Reservations)
	r.inFlight.entries, r.ended.entries = r.firstCharge[:0], r.firstReplies[:0]
	return r
}

// RestoreReservations builds Reservations from the results of InFlight and Ended, and keeps both
// slices. No entry may be later than now. For Concurrency, inFlight must be sorted by time.
func RestoreReservations(inFlight []IDEntry[Charge], ended []IDEntry[Reply], now int64) *Reservations {
	r := &Reservations{endedCount: uint64(len(ended)), lastCharge: now}
	r.inFlight.entries, r.ended.entries = inFlight, ended
	var buf [4]int
	for i, e := range inFlight {
		r.lastCall = max(r.lastCall, e.At)
		if e.ID != 0 && r.inFlight.find(e.ID, buf[:0])[0] == i {
			r.inFlight.ids++
		}
	}
	for _, e := range ended {
		r.lastCall = max(r.lastCall, e.At)
	}
	return r
}

// InFlight returns the charges of the requests in flight, oldest first. The caller must not modify
// them. Deleted and expired entries may be included, except in the result of Copy.
func (r *Reservations) InFlight() []IDEntry[Charge] {
	if r == nil {
		return nil
	}
	return r.inFlight.entries
}

// Ended returns the stored replies of ended requests, oldest first. The caller must not modify them.
// Deleted and expired entries may be included, except in the result of Copy.
func (r *Reservations) Ended() []IDEntry[Reply] {
	if r == nil {
		return nil
	}
	return r.ended.entries
}

// Len returns the number of IDs in flight. It includes expired IDs until Trim deletes them.
func (r *Reservations) Len() int64 {
	if r == nil {
		return 0
	}
	return r.inFlight.ids
}

// Bytes returns the memory used by r.
func (r *Reservations) Bytes() int64 {
	if r == nil {
		return 0
	}
	return reservationsBytes + r.inFlight.bytes(r.firstCharge[:]) + r.ended.bytes(r.firstReplies[:])
}

// MaxGrowth returns the most that req can add to Bytes. A change of the algorithm to Concurrency can
// add up to 200 bytes more.
func (r *Reservations) MaxGrowth(req Request) int64 {
	switch {
	case r == nil:
		return reservationsBytes
	case req.Ends():
		return r.ended.maxGrowth(r.firstReplies[:])
	}
	return r.inFlight.maxGrowth(r.firstCharge[:])
}

// Expired reports whether all IDs have certainly expired, so that r can be deleted.
func (r *Reservations) Expired(spec Spec, now int64) bool {
	if r == nil {
		return true
	}
	age := now - r.lastCall
	return age >= spec.endedTTL() && (age >= spec.idTTL() || r.Len() == 0 && leasedUnits(spec, r, now) == 0)
}

// Trim frees the memory of expired IDs. That takes linear time, so for more than 1,024 entries Trim
// acts at most once per second, and it leaves the ended IDs until a quarter of them can go.
func (r *Reservations) Trim(spec Spec, now int64) {
	if large := len(r.inFlight.entries)+len(r.ended.entries) > 1024; large && uint32(now/second) == r.lastTrim {
		return
	}
	r.lastTrim = uint32(now / second)
	r.inFlight.compact(now-spec.idTTL(), false)
	if all, cutoff := r.ended.entries, now-spec.endedTTL(); len(all) <= maxUnindexed || all[len(all)/4].At <= cutoff {
		r.compactEnded(cutoff, false)
	}
}

// KeepRecent deletes the IDs that release 0.8.0 would not keep, and reports whether any are left. A rate keeps them for
// InFlightTTL or EndedTTL. A quota keeps one until 1,000 others in flight, or 32 ended ones, are newer by that time.
func (r *Reservations) KeepRecent(spec Spec, now int64) (left bool) {
	const quotaInFlight, quotaEnded, mostEnded = 1000, 32, 100_000
	inFlight, ended := now, now
	if spec.IsQuota() {
		inFlight, ended = r.inFlight.oldestOfLast(quotaInFlight, now), r.ended.oldestOfLast(quotaEnded, now)
	}
	if spec.Algorithm != Concurrency {
		r.inFlight.compact(inFlight-InFlightTTL, false)
	}
	all := r.ended.entries
	r.ended.truncate(len(appendReplies(all[:0], all, mostEnded, ended-EndedTTL)), false)
	return len(r.inFlight.entries)+len(r.ended.entries) > 0
}

// Shed deletes IDs early, to free memory: the ended ones that are at least age nanoseconds old, and those in flight that
// have had the same part of InFlightTTL. It reports whether any are left. It must not be used with Concurrency.
func (r *Reservations) Shed(now, age int64) (left bool) {
	now = max(now, r.lastCall)
	r.inFlight.compact(now-age*(InFlightTTL/EndedTTL), false)
	r.compactEnded(now-age, false)
	return len(r.inFlight.entries)+len(r.ended.entries) > 0
}

// MakeRoom deletes the oldest IDs of the list that req would grow: half of the ended ones, or a quarter of those in
// flight, by their last calls. It must not be used with Concurrency.
func (r *Reservations) MakeRoom(req Request) {
	if all := r.ended.entries; req.Ends() {
		r.ended.truncate(len(appendReplies(all[:0], all, len(all)/2, 0)), false)
		return
	}
	times := make([]int64, 0, len(r.inFlight.entries))
	for _, e := range r.inFlight.entries {
		times = append(times, e.At)
	}
	if len(times) > 0 {
		slices.Sort(times)
		r.inFlight.compact(times[len(times)/4], false)
	}
}

// Copy returns a copy of r with only the unexpired IDs, or nil if there are none. If since is 0, the
// copy is complete. If since is the result next of an earlier Copy, the copy may omit the requests
// that had already ended then. That keeps repeated copies small; Merge combines them. The
// caller need only keep the low 32 bits of next.
func (r *Reservations) Copy(spec Spec, now int64, since uint64) (c *Reservations, next uint64) {
	return r.CopyTo(newReservations(), spec, now, since)
}

// CopyInFlight is like Copy, but omits all ended requests except the newest.
func (r *Reservations) CopyInFlight(spec Spec, now int64) *Reservations {
	c, _ := r.Copy(spec, now, r.endedCount)
	return c
}

// CopyTo is like Copy, but overwrites c and reuses its memory.
func (r *Reservations) CopyTo(c *Reservations, spec Spec, now int64, since uint64) (_ *Reservations, next uint64) {
	if r.Expired(spec, now) {
		return nil, 0
	}
	c.lastCall, c.lastCharge = r.lastCall, r.lastCharge
	c.inFlight.index, c.inFlight.sums, c.ended.index = nil, nil, nil
	cutoff := now - spec.idTTL()
	r.inFlight.expire(cutoff)
	c.inFlight.entries, c.inFlight.ids = r.inFlight.appendLive(c.inFlight.entries[:0], cutoff), r.inFlight.ids

	// Copy the replies of newly ended requests. Always include the newest reply, so that the copy
	// expires no earlier than r.
	ended, newlyEnded := r.ended.entries, r.endedCount
	if since != 0 {
		newlyEnded = uint64(uint32(r.endedCount - since))
	}
	c.ended.entries = appendReplies(c.ended.entries[:0], ended, int(min(max(newlyEnded, 1), maxEnded)), now-spec.endedTTL())
	c.endedCount = uint64(len(c.ended.entries))
	if len(c.inFlight.entries)+len(c.ended.entries) == 0 {
		c = nil
	}
	return c, r.endedCount
}

// Merge applies later, a newer result of Copy for the same bucket, to r. It replaces r's requests in
// flight, and adds to r's ended requests. The caller must not use later afterwards.
func (r *Reservations) Merge(spec Spec, later *Reservations, now int64) {
	r.inFlight = later.inFlight
	// Copy a single charge into r's own array. Its slice may point into the struct later, which the
	// garbage collector could then not free.
	if cap(r.inFlight.entries) == 1 {
		r.inFlight.entries = append(r.firstCharge[:0], r.inFlight.entries...)
	}
	r.raises++
	r.lastCall, r.lastCharge = max(r.lastCall, later.lastCall), max(r.lastCharge, later.lastCharge)
	for _, e := range later.ended.entries {
		r.addEnded(&spec, e, now)
	}
}

// stamp records now as the time of the last call with an ID, and returns the time to store in that
// call's entries. The result never decreases, so a concurrency limit's entries stay sorted by time if
// the clock goes back.
func (r *Reservations) stamp(now int64) int64 {
	r.lastCall, r.lastCharge = max(r.lastCall, now), max(r.lastCharge, now)
	return r.lastCall
}

// charges appends the positions of id's charges to buf, if id is in flight.
func (r *Reservations) charges(spec *Spec, id uint64, now int64, buf []int) []int {
	if r.Len() == 0 {
		return buf
	}
	found := r.inFlight.find(id, buf)
	if len(found) > 0 && now-r.inFlight.entries[found[0]].At >= spec.idTTL() {
		return buf
	}
	return found
}

// reply returns the reply of id, if its request has ended and not expired.
func (r *Reservations) reply(spec *Spec, id uint64, now int64) (Reply, bool) {
	if r == nil {
		return Reply{}, false
	}
	var buf [1]int
	for _, i := range r.ended.find(id, buf[:0]) {
		if e := &r.ended.entries[i]; now-e.At < spec.endedTTL() {
			return e.Value, true
		}
	}
	return Reply{}, false
}

// addEnded stores a reply, in place of any earlier reply for the same ID.
func (r *Reservations) addEnded(spec *Spec, e IDEntry[Reply], now int64) {
	r.ForgetEnded(e.ID)
	if r.ended.full() {
		r.compactEnded(now-spec.endedTTL(), true)
	}
	r.ended.add(e)
	r.endedCount++
}

// ForgetEnded deletes the reply of id, so that its next call is decided as a new request.
func (r *Reservations) ForgetEnded(id uint64) {
	if r == nil {
		return
	}
	var buf [1]int
	for _, i := range r.ended.find(id, buf[:0]) {
		r.ended.entries[i].ID = 0
	}
}

func (r *Reservations) compactEnded(cutoff int64, grow bool) {
	all := r.ended.entries
	r.ended.truncate(len(appendReplies(all[:0], all, maxEnded, cutoff)), grow)
}

// appendReplies appends the newest n replies of src to dst, except deleted ones and those at or before cutoff.
func appendReplies(dst, src []IDEntry[Reply], n int, cutoff int64) []IDEntry[Reply] {
	for _, e := range src[max(len(src)-n, 0):] {
		if e.ID != 0 && e.At > cutoff {
			dst = append(dst, e)
		}
	}
	return dst
}

// IsQuota reports whether s counts units over a day or more, so that a customer may pay for its count.
// The window of a concurrency limit is only a lease.
func (s *Spec) IsQuota() bool { return s.Window >= QuotaTTL && s.Algorithm != Concurrency }

// idTTL returns how long an ID stays in flight after its last call.
func (s *Spec) idTTL() int64 {
	if s.Algorithm == Concurrency {
		return s.Window
	}
	return min(max(s.Window, InFlightTTL), QuotaTTL)
}

// endedTTL returns how long an ID is known after its request has ended.
func (s *Spec) endedTTL() int64 {
	if s.Algorithm == Concurrency {
		return EndedTTL
	}
	return min(max(s.Window, EndedTTL), QuotaTTL)
}
