package decide

import (
	"cmp"
	"hash/maphash"
	"math"
	"slices"
	"sync/atomic"

	"github.com/rlserver/rlserver/decide/owner"
	"github.com/rlserver/rlserver/limit"
	"github.com/rlserver/rlserver/policy"
)

// rounds is the state of a remoteCheck that is divided into parts, one for each owner.
//
// The first round sends one request to each owner, in parallel. If one node owns all buckets, that
// request decides. Otherwise it is a peek. An owner whose buckets have ample room may charge them
// nevertheless (an early charge), and says so; see caution. If all owners would allow the
// request, those that have only peeked are charged one by one. Such an owner can still deny, because
// another request came in between.
//
// After a denial, the owners that may have charged are told to undo that (a give-back), even if their
// reply was lost. If a give-back is lost, the units stay charged. There is no commit message,
// so a lost message never undoes an allowed request.
//
// A client that floods beyond its own limit does not use up a shared one, because early charges take at most an eighth of a
// bucket's units. If a shared bucket has 800 units left, the flood's denied requests hold at most 100 of them, and only
// until the give-backs arrive.
//
// No owner can deny an END, which ends a reservation, so all owners execute it in the first round.
type rounds struct {
	parts      arena[ownerPart]
	attempts   int          // how often the check was repeated because a slot had moved
	unanswered atomic.Int32 // owners that have not yet answered their first request
	charging   bool         // the first round is over
}

// If a slot is moving to another node (a handover), the check is retried for about one
// second. A single forwarded request waits equally long.
const (
	handoverRetries    = 50
	handoverRetryDelay = 20 * millisecond
)

// maxLateWaitMS caps the wait reported to the client if an owner allows the peek but denies the
// charge. The competing request that took the units may soon give them back.
const maxLateWaitMS = 100

// ownerPart is the request for those buckets of a remoteCheck that one node owns, which can be this
// node. Parts run concurrently, so each one touches only its own elements of the check's slices.
// Its states are a stage and an outcome; see owner_request.go.
type ownerPart struct {
	ownerRequest
	placement
	indexes   []int         // the positions of the buckets in m
	usedSlots usedSlots     // the slot versions used, if this node is the owner
	alone     ownerRequests // memory for a request outside the batch
}

type placement struct {
	m          *remoteCheck
	remote     bool
	owner      string // the node's name, if remote
	lowestSlot uint16
}

// queueParts adds the first round to the pipeline's batch.
func (m *remoteCheck) queueParts() {
	m.parts.used = 0
	q := &m.p.queue
	for _, part := range m.prepareFirstRound() {
		if at := slices.Index(part.indexes, m.gated); at >= 0 {
			part.gate, part.gated = m.gate, at
		}
		if part.remote {
			part.encode()
			q.add(&part.ownerRequest)
		} else {
			q.localParts = append(q.localParts, part)
		}
	}
}

// retry repeats the check after handoverRetryDelay. What other nodes may have charged stays so, and is not
// repeated: if its give-back were lost, an allowed request would count twice.
func (m *remoteCheck) retry() {
	parts := m.parts.inUse()
	m.parts.used = 0
	for i, part := range parts {
		if part.remote && part.mayHaveCharged() {
			parts[i], parts[m.parts.used] = parts[m.parts.used], part
			m.parts.used++
		} else {
			part.giveBack()
		}
	}
	m.attempts++
	m.e.cfg.After(handoverRetryDelay, func() {
		for _, part := range m.prepareFirstRound() {
			part.execute()
		}
	})
}

// prepareFirstRound divides the buckets that no part has yet into new parts, and returns those.
func (m *remoteCheck) prepareFirstRound() []*ownerPart {
	kept := m.parts.inUse()
	for i := range m.buckets {
		if slices.ContainsFunc(kept, func(part *ownerPart) bool { return slices.Contains(part.indexes, i) }) {
			continue
		}
		part := m.partFor(i, len(kept))
		part.add(m.rules[i], &m.buckets[i], m.remoteVersions[i])
		part.indexes = append(part.indexes, i)
		part.lowestSlot = min(part.lowestSlot, m.buckets[i].Slot)
	}
	parts := m.parts.inUse()[len(kept):]
	m.charging = false
	m.unanswered.Store(int32(len(parts)))
	if m.parts.used == 1 || m.req.End {
		parts[0].nameCharge()
		return parts
	}
	m.id = m.e.newTakeID()
	early := m.charges && m.attempts == 0 && m.e.caution.allowsEarly(&m.check, m.sent)
	for _, part := range parts {
		part.stage = stagePeek
		if early && part.mayChargeEarly() {
			part.stage = stageEarly
			part.id = m.id
		}
	}
	return parts
}

// partFor returns the part for bucket i, which is none of the first kept parts. An owner gets a further part if
// its buckets do not fit in one request.
func (m *remoteCheck) partFor(i, kept int) *ownerPart {
	slot, node := m.buckets[i].Slot, ""
	// On the first attempt, a bucket that locate reported as remote is forwarded even if this
	// node now serves its slot. Otherwise it could overtake earlier requests of the pipeline.
	remote := m.remoteVersions[i] != 0 && m.attempts == 0 || !m.e.Serves(slot)
	if remote {
		node = m.e.cfg.Ownership.Owner(slot)
	}
	for _, part := range m.parts.inUse()[kept:] {
		if part.remote == remote && part.owner == node && len(part.buckets) < owner.MaxBuckets {
			return part
		}
	}
	part := m.parts.next()
	part.indexes = part.indexes[:0]
	part.placement = placement{m: m, remote: remote, owner: node, lowestSlot: slot}
	part.exchange = exchange{
		e: m.e, next: part, op: owner.OpDecide, slot: slot, sent: m.sent,
		fallsBack: true, retries: m.attempts < handoverRetries,
	}
	part.reset(m.checkOptions)
	return part
}

// charge begins the second round of a part that has only peeked. An owner that has failed in the first is not asked again.
func (part *ownerPart) charge() {
	if part.fellBack {
		part.stage = stageFallback
		part.complete(part.err)
		return
	}
	part.stage = stageCharge
	part.id = part.m.id
	part.uncached = true // after an allowed peek, the request that took the units may give them back
	part.execute()
}

// execute decides the part outside the batch, either locally or by forwarding it to the owner.
func (part *ownerPart) execute() {
	// If this node no longer serves one of the slots, use the Forwarder, which waits for any
	// handover to end.
	part.remote = part.remote || !part.useLocalSlots()
	if part.local = !part.remote; part.remote {
		part.encode()
		part.alone.sendAlone(&part.ownerRequest)
		return
	}
	err := part.e.execute(owner.OpDecide, part.message(), part.sent, part.decisions)
	part.usedSlots.confirmEarly(part.e)
	part.complete(classify(err, false)) // the store changes nothing if it fails
}

// useLocalSlots reports whether this node may decide for all of the part's buckets. It records
// their slot versions, so that ownership can be checked again before the client gets its reply.
func (part *ownerPart) useLocalSlots() bool {
	part.usedSlots = part.usedSlots[:0]
	for i := range part.buckets {
		if !part.usedSlots.add(part.e.cfg.Ownership, part.buckets[i].Slot) {
			return false
		}
	}
	return true
}

// leaveToCaller makes the check's Caller confirm the slots of a local part.
func (part *ownerPart) leaveToCaller() {
	for _, used := range part.usedSlots {
		part.m.p.caller.Decided(used.slot, used.version, used.confirmed)
	}
}

// advance copies the part's outcome into the check, and continues that once no reply is outstanding.
func (part *ownerPart) advance() {
	m := part.m
	for n, i := range part.indexes {
		m.decisions[i] = part.decisions[n]
		if m.rules[i] != part.rules[n] { // the owner knows a newer policy
			m.rules[i], m.buckets[i] = part.rules[n], part.buckets[n]
		}
	}
	part.noteDenials()
	if m.charging || m.unanswered.Add(-1) == 0 {
		m.nextRound()
	}
}

// nextRound charges the next owner or finishes the check. After a denial or an error, it undoes the earlier
// charges. After a moved slot, it restarts the check.
func (m *remoteCheck) nextRound() {
	parts := m.parts.inUse()
	if slices.ContainsFunc(parts, func(part *ownerPart) bool { return part.slotMoved }) {
		m.retry()
		return
	}
	var next *ownerPart
	for _, part := range parts {
		m.clientErr = cmp.Or(m.clientErr, part.clientErr)
		if m.charges && part.stage.peeks() && (next == nil || part.chargedBefore(next)) {
			next = part
		}
	}
	switch {
	case m.clientErr != nil || slices.ContainsFunc(m.decisions, isDenial):
		m.capLateWaits()
		for _, part := range parts {
			part.giveBack()
		}
		m.p.queue.advance()
	case next == nil:
		m.p.queue.advance()
	default:
		m.charging = true
		next.charge()
	}
}

// chargedBefore orders two parts that have only peeked. All requests of a burst can pass their peeks. So the
// client's own buckets come first, and then those with the least room, to deny the excess before it takes
// the units of others.
func (part *ownerPart) chargedBefore(other *ownerPart) bool {
	if own := part.countsByClient(); own != other.countsByClient() {
		return own
	}
	return cmp.Or(cmp.Compare(part.room(), other.room()), cmp.Compare(part.lowestSlot, other.lowestSlot)) < 0
}

// countsByClient reports whether one of the part's policies has a bucket for each client or API key.
func (part *ownerPart) countsByClient() bool {
	return slices.ContainsFunc(part.rules, func(rule *policy.Rule) bool {
		return rule.CountsBy("client") || rule.CountsBy(policy.PerAPIKey)
	})
}

// room returns how many more such requests the part's buckets would allow.
func (part *ownerPart) room() int64 {
	room := int64(math.MaxInt64)
	for i := range part.buckets {
		if cost := part.buckets[i].Request(part.req).Cost; cost > 0 {
			room = min(room, part.decisions[i].Remaining/cost)
		}
	}
	return room
}

func (m *remoteCheck) capLateWaits() {
	for i := range m.decisions {
		if d := &m.decisions[i]; m.charging && isDenial(*d) && m.buckets[i].Penalty == 0 {
			d.WaitMS = min(d.WaitMS, maxLateWaitMS)
		}
	}
}

// The sender's conditions for an early charge follow. The owner's are in state.Store.TakeEarly.

const (
	// carefulAfterDenial is how long, in seconds, a bucket's denial or failure rules out early charges for the
	// checks that have this bucket. It exceeds denialTime, so the requests of a flood never get one again.
	carefulAfterDenial = 5
	// carefulAfterMove is how long a slot's new version rules out all early charges. More slots are likely
	// to follow, and their new owners cannot give back what the old ones have charged.
	carefulAfterMove = second
)

// caution is what a node or gateway has recently seen that speaks against early charges.
type caution struct {
	seed maphash.Seed
	// denied has the upper half of a bucket's hash, and the Unix second of its last denial. A bucket can
	// displace another, which costs at most a give-back.
	denied [denialEntries]atomic.Uint64

	newestSlot atomic.Uint64 // the highest slot version
	movedAt    atomic.Int64  // when it last rose
}

// denial returns the entry for a bucket, and the value that it has after a denial at now.
func (c *caution) denial(key []byte, now int64) (entry *atomic.Uint64, value uint64) {
	h := maphash.Bytes(c.seed, key)
	return &c.denied[h%denialEntries], h>>32<<32 + uint64(now/second)
}

func (c *caution) noteDenial(key []byte, now int64) {
	entry, value := c.denial(key, now)
	entry.Store(value)
}

// allowsEarly reports whether nothing speaks against early charges for k. It notes k's slot versions.
func (c *caution) allowsEarly(k *check, now int64) bool {
	for i := range k.buckets {
		if newest := c.newestSlot.Load(); k.remoteVersions[i] > newest {
			if c.newestSlot.Store(k.remoteVersions[i]); newest != 0 {
				c.movedAt.Store(now)
			}
		}
		// The denial's time may be a little later than now.
		if entry, value := c.denial(k.buckets[i].Key, now+second); value-entry.Load() <= carefulAfterDenial {
			return false
		}
	}
	return now-c.movedAt.Load() >= carefulAfterMove
}

// noteDenials records the buckets of the part that were denied, or whose owner has failed.
func (part *ownerPart) noteDenials() {
	for i := range part.buckets {
		if part.outcome != outcomeAnswered || isDenial(part.decisions[i]) {
			part.e.caution.noteDenial(part.buckets[i].Key, part.e.cfg.Clock())
		}
	}
}

// mayChargeEarly reports whether the part's owner would charge early if its buckets were full. Otherwise the
// request is a plain peek, whose loss leaves no doubt. This node's own part needs no round trip, and so no early charge.
func (part *ownerPart) mayChargeEarly() bool {
	if !part.remote {
		return false
	}
	for i, rule := range part.rules {
		bucket := &part.buckets[i]
		if !bucket.MayChargeEarly(part.req, bucket.Spec.Burst, 0) {
			return false
		}
		// A request of the other policy could change the bucket's rate, which rules out a give-back.
		if bucket.Spec.Algorithm == limit.TokenBucket && rule.Name != "" && part.e.cfg.Policies.View().HasSharedBucket(rule) {
			return false
		}
	}
	return true
}
