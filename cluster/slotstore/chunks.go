package slotstore

import (
	"bytes"
	"errors"
	"fmt"
	"io"

	"github.com/rlserver/rlserver/internal/base/cpucache"
	"github.com/rlserver/rlserver/internal/base/yield"
	"github.com/rlserver/rlserver/snapshot"
	"github.com/rlserver/rlserver/state"
)

// A slot's owner sends buckets to the replica in chunks. Each chunk is a complete stream in the
// format of package snapshot, and consists of sections: groups of bucket records of one slot. The
// sections of a slot are numbered, so that the replica notices a gap. A resync (a full copy of the
// slot) begins with a record that deletes all buckets, and ends with the first section whose number
// lacks the bit raftfsm.Unfinished.
//
// Package snapshot splits a large section. Its parts have the same number, and are always in
// the same chunk.

// chunkBytes is the size at which buffered bucket data is sent to a replica as one chunk.
const chunkBytes = 256 << 10

// chunkWriter encodes sections (bucket records of one slot each), and sends them to another node in
// larger messages, called chunks.
type chunkWriter struct {
	now  func() int64
	size int // size in bytes at which a chunk is sent
	send func(chunk []byte) error
	buf  *bytes.Buffer
	w    *snapshot.Writer // nil while no chunk is open
	last int64            // the time of the last section
	uses int              // how many sections of the open chunk have been written
	err  error            // the first error; it stops all further writes
}

// slot stamps a section (bucket records of one slot) with the current time and appends it to the
// buffered chunk. It sends the chunk once that has reached c.size bytes.
//
// Several sections share one reading of the clock, which takes a sixth of the time for a small one. The microseconds
// by which that is old count as transit time.
func (c *chunkWriter) slot(section *snapshot.Slot) {
	if c.uses%cpucache.Batch == 0 {
		c.last = c.now()
	}
	c.uses++
	section.Written = c.last
	if c.w == nil && c.err == nil {
		c.buf.Reset()
		c.w, c.err = snapshot.NewWriter(c.buf, snapshot.Header{Written: section.Written})
	}
	if c.err == nil {
		c.err = c.w.Slot(section)
	}
	if c.buf.Len() >= c.size {
		c.end()
	}
}

// end completes and sends the buffered chunk of bucket data, if any. An error is kept in c.err.
func (c *chunkWriter) end() {
	if c.err == nil && c.w != nil {
		if c.err = c.w.End(); c.err == nil {
			c.err = c.send(c.buf.Bytes())
		}
	}
	c.w, c.uses = nil, 0
}

// readChunk decodes bucket data from another node, and calls apply for each section (bucket records
// of one slot) in order.
func (s *Store) readChunk(chunk []byte, now int64, apply func(*snapshot.Slot)) error {
	r, err := snapshot.NewReader(bytes.NewReader(chunk), snapshot.At(now))
	var batch sectionBatch
	var slice *yield.Slice
	if len(chunk) >= chunkBytes { // as in a resync; a pause in an ordinary update would let the replica lag
		slice = new(yield.Slice)
	}
	for err == nil {
		var section *snapshot.Slot
		if section, err = r.Next(); err != nil || batch.add(section) {
			continue
		}
		batch.flush(s.buckets, apply)
		if !batch.add(section) {
			apply(section)
		}
		slice.Check()
	}
	batch.flush(s.buckets, apply)
	if errors.Is(err, io.EOF) && r.Ended() {
		return nil
	}
	return fmt.Errorf("cannot decode the received buckets: %w", err)
}

// sectionBatch collects received sections (bucket records of one slot each) that are small, as most
// are. The local buckets that they update can then be loaded into the CPU cache together, before
// the first one is changed.
type sectionBatch struct {
	all     [cpucache.Batch]snapshot.Slot
	n       int
	records [cpucache.Batch]state.Record // backing array for the sections' records
	used    int
	keys    []byte // backing array for the records' keys
}

// add copies a section into the batch, and reports whether it fitted.
func (s *sectionBatch) add(section *snapshot.Slot) bool {
	if s.n == len(s.all) || s.used+len(section.Records) > len(s.records) {
		return false
	}
	records := s.records[s.used : s.used+len(section.Records)]
	for i := range records {
		records[i] = section.Records[i]
		begin := len(s.keys)
		s.keys = append(s.keys, records[i].Key...)
		records[i].Key = s.keys[begin:]
	}
	s.all[s.n] = *section
	s.all[s.n].Records = records
	s.n++
	s.used += len(records)
	return true
}

// flush calls apply for each section in order, and empties the batch.
func (s *sectionBatch) flush(store *state.Store, apply func(*snapshot.Slot)) {
	var keys [cpucache.Batch][]byte
	var policies [cpucache.Batch]state.Ask
	k, p := 0, 0
	for i := range s.all[:s.n] {
		section := &s.all[i]
		for j := range section.Records {
			if r := &section.Records[j]; r.Policy {
				policies[p] = state.Ask{Slot: section.Slot, Key: r.Key}
				p++
			} else {
				keys[k] = r.Key
				k++
			}
		}
	}
	store.Expect(keys[:k])
	store.ExpectPolicies(policies[:p])
	for i := range s.all[:s.n] {
		apply(&s.all[i])
	}
	s.n, s.used, s.keys = 0, 0, s.keys[:0]
}
