package state

import "github.com/rlserver/rlserver/limit"

// decideID decides a request with an ID on one bucket. In the usual case, it reserves memory for the
// ID and charges the bucket directly. Otherwise it uses decideParts, which is slower but can also
// create the bucket, change its spec and evict other buckets.
func (s *Store) decideID(q *decideArgs, d *limit.Decision) error {
	q.slot.lockFor(q.holder)
	e := q.slot.find(&q.address)
	if reserved, ok := s.reserveID(e, q); ok {
		grown, err := s.charge(e, &q.spec, q, d)
		if !q.req.Peek {
			s.settle(&q.address, &q.req, q.now)
		}
		q.slot.mu.Unlock()
		s.memory.adjust(grown - reserved)
		return err
	}
	q.slot.mu.Unlock()
	return s.decideAlone(q, d)
}

// decideAlone is decideParts for one bucket.
func (s *Store) decideAlone(q *decideArgs, d *limit.Decision) error {
	var out [1]limit.Decision
	t := multiDecide{parts: []part{{decideArgs: *q}}, slots: []*slot{q.slot}, holder: q.holder}
	_, err := s.decideParts(&t, out[:])
	*d = out[0]
	return err
}

// reserveID reserves the memory that storing q's request ID can add to e. ok is true only in the
// usual case: e has q's spec and no sibling, is no sliding log, and has an ID table within its limits; the slot has
// no charges recorded for GiveBack, and needs no receipt; and the bytes are available without eviction.
func (s *Store) reserveID(e *entry, q *decideArgs) (bytes int64, ok bool) {
	if e == nil || e.bits&siblingFlag != 0 || *s.specs.at(e.bits) != q.spec {
		return 0, false
	}
	needsReceipt := q.req.Once && s.gapsOf(q.slot) != nil
	if needsReceipt || q.slot.takes != nil || q.spec.Algorithm == limit.SlidingLog {
		return 0, false
	}
	ids := q.slot.extra(e).reservations()
	if ids == nil || ids.Len() >= s.maxIDs {
		return 0, false
	}
	bytes = ids.MaxGrowth(q.req)
	return bytes, bytes == 0 || s.refuseNewID(ids, q.req) == nil && s.memory.reserve(bytes)
}

// admitID makes room for the request's ID in p's bucket, and adds its bytes to p.need, which the caller reserves. The
// oldest IDs give way. Those of a concurrency limit are its count, so it returns an error instead.
func (s *Store) admitID(p *part) error {
	var b limit.Bucket
	if p.entry != nil {
		p.slot.load(p.entry, &b)
	}
	ids := b.Reservations
	if ids != nil && p.idState == limit.IDUnknown && s.refuseNewID(ids, p.req) != nil {
		var err error
		s.changeIDs(p.slot, p.entry, func(stored *limit.Spec) (keep bool) {
			ids.Trim(*stored, p.now)
			if err = s.refuseNewID(ids, p.req); err != nil && stored.Algorithm != limit.Concurrency {
				ids.MakeRoom(p.req)
				err = nil
			}
			return true
		})
		if err != nil {
			return err
		}
	}
	p.need += ids.MaxGrowth(p.req)
	if ids == nil {
		p.need += extraBytes + rareBytes
	}
	// Reserve memory for the log's growth too, because requests with an ID can grow a sliding log
	// beyond its limit.
	if p.spec.Algorithm == limit.SlidingLog {
		p.need += max(b.Log.BytesAfter(p.spec, p.now)-b.Log.Bytes(), 0)
	}
	return nil
}

// refuseNewID returns an error if a new ID would exceed one of a bucket's two limits: Config.MaxIDs
// requests in flight, or a third of the store's memory. So a flood of IDs on one key leaves memory
// for other keys, and for the replies that are stored when that key's requests end.
func (s *Store) refuseNewID(ids *limit.Reservations, req limit.Request) error {
	if !req.Ends() && ids.Len() >= s.maxIDs {
		return limit.ErrTooManyIDs
	}
	if growth := ids.MaxGrowth(req); growth > 0 && ids.Bytes()+growth > s.memory.ceiling.Load()/3 {
		return ErrNoRoom
	}
	return nil
}

// trimIDs frees the memory of e's expired request IDs. e must have Reservations. The empty table
// stays for up to idle nanoseconds, because the bucket will probably need it again.
func (s *Store) trimIDs(sl *slot, e *entry, now, idle int64) {
	ids := sl.extra(e).reservations()
	s.changeIDs(sl, e, func(spec *limit.Spec) (keep bool) {
		ids.Trim(*spec, now)
		mayBeReused := e.idle(now) <= idle && !ids.Expired(*spec, now-idle)
		return mayBeReused || !ids.Expired(*spec, now)
	})
}

// changeIDs calls change, which deletes some of e's request IDs, and returns the bytes that this has freed. Unless change
// returns true, their table goes too.
func (s *Store) changeIDs(sl *slot, e *entry, change func(*limit.Spec) (keep bool)) (freed int64) {
	b, spec := sl.bucket(e), s.specs.at(e.bits)
	all, ids := stateBytes(&b), idBytes(spec, &b)
	if !change(spec) {
		b.Reservations = nil
		sl.put(e, &b)
	}
	freed = all - stateBytes(&b)
	s.memory.adjust(-freed)
	s.shedder.count(idBytes(spec, &b) - ids)
	return freed
}

// copyIDs returns a copy of the request IDs in r, which is valid until the batch is reset. w is the reader
// of the changes (journal or replica), and the copy may omit the ended requests that w has already
// read. If w is 0, the copy is complete.
func (b *batch) copyIDs(r *rare, spec limit.Spec, now int64, w Collector) (ids *limit.Reservations) {
	if b.usedIDs == len(b.ids) {
		b.ids = append(b.ids, new(limit.Reservations))
	}
	buf := b.ids[b.usedIDs]
	if w == 0 {
		ids, _ = r.ids.CopyTo(buf, spec, now, 0)
	} else {
		var next uint64
		ids, next = r.ids.CopyTo(buf, spec, now, uint64(r.copied[w.index()]))
		r.copied[w.index()] = uint32(next)
	}
	if buf.Bytes() > maxReusedIDs {
		b.ids[b.usedIDs] = new(limit.Reservations)
	}
	b.usedIDs++
	return ids
}

// maxReusedIDs is the size, in bytes, of the largest copy of request IDs that a batch keeps for reuse.
const maxReusedIDs = 16 << 10
