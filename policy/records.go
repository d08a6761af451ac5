package policy

import (
	"bytes"
	"hash/maphash"
	"iter"
	"slices"
	"sync"

	"github.com/tidwall/btree"
)

// Records is a set of client records and grants. nil is the empty set.
//
// Apply, Put, SetGrant and ExpireGrants change a set in place. Call them only on a result of Copy that
// no View has and no other goroutine uses yet. The other methods are safe for concurrent use.
type Records struct {
	copying sync.Mutex // as in View

	names *btree.BTreeG[packedRecord]
	// Requests search these, because a comparison of hashes does not have to load a record.
	byName, byKey recordIndex
	seed          maphash.Seed
	anchored      int // number of records with an anchor

	grants      *btree.Map[string, Grant] // by grantKey
	grantsByEnd *btree.BTreeG[Grant]
}

// recordIndex finds records by a hash, which several may share.
type recordIndex struct{ *btree.BTreeG[hashedRecord] }

type hashedRecord struct {
	hash   uint64
	record packedRecord
}

func lessByName(a, b packedRecord) bool { return bytes.Compare(a.name(), b.name()) < 0 }

func newRecordIndex() recordIndex {
	less := func(a, b hashedRecord) bool {
		if a.hash != b.hash {
			return a.hash < b.hash
		}
		return lessByName(a.record, b.record)
	}
	// Small nodes make a change cheap, which copies one on each level.
	return recordIndex{btree.NewBTreeGOptions(less, btree.Options{NoLocks: true, Degree: 16})}
}

// find returns the record with the hash that is wanted, or nil.
func (x recordIndex) find(hash uint64, wanted func(packedRecord) bool) (found packedRecord) {
	x.Ascend(hashedRecord{hash: hash}, func(h hashedRecord) bool {
		if h.hash == hash && wanted(h.record) {
			found = h.record
		}
		return h.hash == hash && found == nil
	})
	return found
}

// Copy returns a set with the same contents that may be changed. It takes constant time.
func (r *Records) Copy() *Records {
	if r == nil {
		return &Records{
			names:  btree.NewBTreeGOptions(lessByName, btree.Options{NoLocks: true}),
			byName: newRecordIndex(), byKey: newRecordIndex(), seed: maphash.MakeSeed(),
			grants:      &btree.Map[string, Grant]{},
			grantsByEnd: btree.NewBTreeGOptions(lessByEnd, btree.Options{NoLocks: true}),
		}
	}
	r.copying.Lock()
	defer r.copying.Unlock()
	return &Records{
		names: r.names.Copy(), byName: recordIndex{r.byName.Copy()}, byKey: recordIndex{r.byKey.Copy()},
		seed: r.seed, anchored: r.anchored, grants: r.grants.Copy(), grantsByEnd: r.grantsByEnd.Copy(),
	}
}

// Len returns the number of records.
func (r *Records) Len() int {
	if r == nil {
		return 0
	}
	return r.names.Len()
}

// Get returns the record of a client.
func (r *Records) Get(name string) (_ Record, ok bool) {
	found := r.named([]byte(name))
	return found.unpack(), found != nil
}

// Owner returns the name of the record that has a key.
func (r *Records) Owner(key KeyHash) (name string, ok bool) {
	found := r.withKey(&key)
	return string(found.fields().name), found != nil
}

// From iterates over the records in name order, starting at name.
func (r *Records) From(name string) iter.Seq[Record] {
	return func(yield func(Record) bool) {
		if r != nil {
			r.names.Ascend(probe(name), func(p packedRecord) bool { return yield(p.unpack()) })
		}
	}
}

func (r *Records) named(name []byte) packedRecord {
	if r.Len() == 0 {
		return nil
	}
	return r.byName.find(maphash.Bytes(r.seed, name), func(p packedRecord) bool { return bytes.Equal(p.name(), name) })
}

func (r *Records) withKey(key *KeyHash) packedRecord {
	if r.Len() == 0 {
		return nil
	}
	return r.byKey.find(maphash.Bytes(r.seed, key[:]), func(p packedRecord) bool { return p.hasKey(key) })
}

// Apply makes a change at the time now, in Unix nanoseconds. If the record differs afterwards, it gets
// the given version. After an error, which is an *Error or a *VersionError, nothing has changed.
func (r *Records) Apply(c *RecordChange, version uint64, now int64) (RecordResult, error) {
	if err := c.Check(); err != nil {
		return RecordResult{}, err
	}
	old := r.named([]byte(c.Name))
	before, existed := old.unpack(), old != nil
	switch {
	case c.IfVersion != nil && *c.IfVersion != before.Version:
		return RecordResult{}, &VersionError{Want: *c.IfVersion, Have: before.Version, Record: true}
	case c.Delete:
		r.replace(old, nil)
		return RecordResult{Existed: existed}, nil
	case !existed && r.Len() >= MaxRecords:
		return RecordResult{}, invalidf("client", "%s cannot be added: at most %d records are allowed", quote(c.Name), MaxRecords)
	}
	record, err := c.appliedTo(before, now)
	if err != nil {
		return RecordResult{}, err
	}
	for i := range c.AddKeys {
		// The owner is not named, because the writer may not be allowed to see it.
		if owner := r.withKey(&c.AddKeys[i]); owner != nil && string(owner.name()) != c.Name {
			return RecordResult{}, invalidf("client",
				"%s cannot get the API key with the hash %s, because another client has it", quote(c.Name), c.AddKeys[i])
		}
	}
	if !existed || !bytes.Equal(pack(&record), old) {
		record.Version = version
		r.replace(old, pack(&record))
	}
	return RecordResult{Version: record.Version, Existed: existed}, nil
}

// Put stores a record that Get or From has returned, with its version, and without checking it.
func (r *Records) Put(record *Record) { r.replace(r.named([]byte(record.Name)), pack(record)) }

// replace exchanges two records with the same name, either of which may be nil.
func (r *Records) replace(old, next packedRecord) {
	if old != nil {
		r.names.Delete(old)
		r.index(old, -1, func(x recordIndex, h hashedRecord) { x.Delete(h) })
	}
	if next != nil {
		r.names.Set(next)
		r.index(next, 1, func(x recordIndex, h hashedRecord) { x.Set(h) })
	}
}

// index calls change for each item that the indexes need for p, which is added (sign 1) or removed (-1).
func (r *Records) index(p packedRecord, sign int, change func(recordIndex, hashedRecord)) {
	f := p.fields()
	change(r.byName, hashedRecord{maphash.Bytes(r.seed, f.name), p})
	for key := range slices.Chunk(f.keys, hashSize) {
		change(r.byKey, hashedRecord{maphash.Bytes(r.seed, key), p})
	}
	if len(f.anchor) > 0 {
		r.anchored += sign
	}
}
