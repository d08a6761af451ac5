package policy

import (
	"encoding/binary"

	"github.com/tidwall/btree"

	"github.com/rlserver/rlserver/internal/base/wire"
	"github.com/rlserver/rlserver/internal/base/yield"
)

// generationKeys lets both generations fit into one section of a Raft snapshot, with up to 16 bytes for each key.
const generationKeys = 2_000_000

// RevokedKeys maps the first 8 bytes of each revoked key's hash to the ID of the last change that has revoked it.
// Once the young generation is full, it replaces the old one. The zero value is empty.
type RevokedKeys struct{ old, young btree.Map[uint64, uint64] }

// Detach keeps later additions out of the copies of r that exist now.
func (r *RevokedKeys) Detach() { r.young = *r.young.Copy() }

// Add notes that a change has revoked key.
func (r *RevokedKeys) Add(key KeyHash, id uint64) {
	if r.young.Len() == generationKeys {
		*r = RevokedKeys{old: r.young}
	}
	r.young.Set(binary.BigEndian.Uint64(key[:]), id)
}

// By returns the ID of the last change that has revoked key, or 0. A record may have got the key again since.
func (r *RevokedKeys) By(key KeyHash) uint64 {
	start := binary.BigEndian.Uint64(key[:])
	id, found := r.young.Get(start)
	if !found {
		id, _ = r.old.Get(start)
	}
	return id
}

// Append encodes r.
func (r *RevokedKeys) Append(b []byte) []byte {
	var slice yield.Slice
	appendOne := func(start, id uint64) bool {
		slice.Check()
		b = binary.AppendUvarint(binary.BigEndian.AppendUint64(b, start), id)
		return true
	}
	r.old.Scan(appendOne)
	r.young.Scan(appendOne)
	return b
}

// ReadRevokedKeys decodes the output of Append.
func ReadRevokedKeys(from *wire.Reader) (r RevokedKeys) {
	for from.Len() > 0 && from.Err() == nil {
		var key KeyHash
		copy(key[:], from.Take(8))
		r.Add(key, from.Uvarint())
	}
	return r
}
