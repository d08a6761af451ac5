package policy

import (
	"bytes"
	"encoding/binary"

	"github.com/cespare/xxhash/v2"

	"github.com/rlserver/rlserver/internal/base/wire"
)

// packedRecord is a Record in one immutable allocation without pointers. So a request reads it with few
// cache misses and no copy, and the garbage collector skips it. It is never stored or sent.
type packedRecord []byte

// recordFields points into a packedRecord.
type recordFields struct {
	name, tier, anchor []byte
	attrs              []byte // names and values, each with its length
	keys               []byte // sorted hashes
	version            uint64
	anchorSince        int64
}

const hashSize = len(KeyHash{})

func pack(r *Record) packedRecord {
	var attrs []byte
	for _, name := range sortedNames(r.Attrs) {
		attrs = wire.AppendBytes(wire.AppendBytes(attrs, name), r.Attrs[name])
	}
	b := wire.AppendBytes(make([]byte, 0, 256), r.Name)
	b = wire.AppendBytes(b, r.Tier)
	b = wire.AppendBytes(b, r.Anchor)
	b = wire.AppendBytes(b, attrs)
	b = binary.AppendUvarint(b, r.Version)
	b = binary.AppendVarint(b, r.AnchorSince)
	for _, key := range r.Keys {
		b = append(b, key[:]...)
	}
	return bytes.Clone(b)
}

// probe returns a record that is only good for searching by name.
func probe(name string) packedRecord { return wire.AppendBytes(nil, name) }

// name returns the record's name, or nothing for nil.
func (p packedRecord) name() []byte {
	r := wire.NewReader(p)
	return r.Bytes()
}

// hash returns the record's part of Records.Checksum, which is 0 for nil.
func (p packedRecord) hash() uint64 {
	if p == nil {
		return 0
	}
	return xxhash.Sum64(p)
}

// fields returns the record's fields, which are empty for nil.
func (p packedRecord) fields() (f recordFields) {
	if p == nil {
		return f
	}
	r := wire.NewReader(p)
	f.name, f.tier, f.anchor, f.attrs = r.Bytes(), r.Bytes(), r.Bytes(), r.Bytes()
	f.version, f.anchorSince = r.Uvarint(), r.Varint()
	f.keys = r.Rest()
	return f
}

func (p packedRecord) unpack() Record {
	f := p.fields()
	record := Record{
		Name: string(f.name), Tier: string(f.tier), Anchor: string(f.anchor), Version: f.version, AnchorSince: f.anchorSince,
	}
	if len(f.attrs) > 0 {
		record.Attrs = map[string]string{}
	}
	for r := wire.NewReader(f.attrs); r.Len() > 0; {
		name := string(r.Bytes())
		record.Attrs[name] = string(r.Bytes())
	}
	for i := 0; i < len(f.keys); i += hashSize {
		record.Keys = append(record.Keys, KeyHash(f.keys[i:]))
	}
	return record
}

// findKey returns the record's own copy of a hash, or nil. Every request with an API key comes here, and this
// binary search takes fewer instructions than sort.Find.
func (p packedRecord) findKey(key *KeyHash) *KeyHash {
	for keys := p.fields().keys; len(keys) > 0; {
		middle := len(keys) / hashSize / 2 * hashSize
		switch own := (*KeyHash)(keys[middle:]); bytes.Compare(key[:], own[:]) {
		case 0:
			return own
		case -1:
			keys = keys[:middle]
		default:
			keys = keys[middle+hashSize:]
		}
	}
	return nil
}

// firstKey returns the hash of one of the record's API keys, or nil.
func (p packedRecord) firstKey() *KeyHash {
	if keys := p.fields().keys; len(keys) > 0 {
		return (*KeyHash)(keys)
	}
	return nil
}
