package lease

import (
	"encoding/binary"
	"errors"
	"math"

	"github.com/rlserver/rlserver/internal/base/wire"
)

// errMessage means that a message is truncated, has trailing bytes, contains an out-of-range value,
// or has an unknown kind or version.
var errMessage = errors.New("lease: malformed message")

// wireVersion is the second byte of each message, after its kind.
const wireVersion = 1

// maxList is the maximum length of a list of nodes in a message. It equals the maximum cluster size.
const maxList = 1024

// maxSlots is the maximum number of slots in a Copy.
const maxSlots = math.MaxUint16 + 1

// Encode appends m to b: the kind, the version, and then the fields in order. Integers are unsigned
// varints; ids and lists have a length prefix.
func Encode(b []byte, m Message) []byte {
	b = append(b, m.kind(), wireVersion)
	switch m := m.(type) {
	case Request:
		b = appendUints(b, m.Epoch, uint64(m.Sent), uint64(m.Lease), m.Voters)
	case answer:
		b = appendUints(b, m.Epoch, uint64(m.Sent), uint64(m.Verdict))
	case poll:
		b = wire.AppendList(b, m.Suspects, appendSuspect)
	case testimony:
		b = wire.AppendList(appendUints(b, m.Epoch), m.Withdrawn, appendSuspect)
		b = wire.AppendList(b, m.Reports, func(b []byte, r report) []byte {
			return appendUints(wire.AppendBytes(b, r.Node), r.Epoch, r.Voters)
		})
	case Copy:
		b = wire.AppendList(appendUints(b, m.Epoch, m.Digest), m.Slots, func(b []byte, s SlotVersion) []byte {
			return appendUints(b, uint64(s.Slot), s.Version)
		})
		b = append(b, m.Counts...)
	case Receipt:
		b = appendUints(b, m.Epoch, m.Digest)
	}
	return b
}

// Decode decodes b, which must contain exactly one message in the encoding that Encode produces.
// Only the Counts field of a Copy shares memory with b.
func Decode(b []byte) (Message, error) {
	if len(b) < 2 || b[1] != wireVersion {
		return nil, errMessage
	}
	r := reader{wire.NewCanonicalReader(b[2:])}
	var m Message
	switch b[0] {
	case Request{}.kind():
		m = Request{Epoch: r.Uvarint(), Sent: r.nanos(), Lease: r.nanos(), Voters: r.Uvarint()}
	case answer{}.kind():
		m = answer{Epoch: r.Uvarint(), Sent: r.nanos(), Verdict: r.verdict()}
	case poll{}.kind():
		m = poll{Suspects: r.suspects()}
	case testimony{}.kind():
		m = testimony{Epoch: r.Uvarint(), Withdrawn: r.suspects(), Reports: r.reports()}
	case Copy{}.kind():
		m = Copy{Epoch: r.Uvarint(), Digest: r.Uvarint(), Slots: r.slots(), Counts: r.Rest()}
	case Receipt{}.kind():
		m = Receipt{Epoch: r.Uvarint(), Digest: r.Uvarint()}
	default:
		return nil, errMessage
	}
	if r.End() != nil {
		return nil, errMessage
	}
	return m, nil
}

func appendUints(b []byte, vs ...uint64) []byte {
	for _, v := range vs {
		b = binary.AppendUvarint(b, v)
	}
	return b
}

func appendSuspect(b []byte, s Suspect) []byte {
	return appendUints(wire.AppendBytes(b, s.Node), s.Epoch)
}

// reader reads the fields of a message in order.
type reader struct{ wire.Reader }

func (r *reader) nanos() int64 { return r.AtMost(math.MaxInt64) }

func (r *reader) verdict() verdict {
	v := verdict(r.AtMost(int64(refused)))
	r.Require(v >= promised)
	return v
}

func (r *reader) id() NodeID {
	id := r.Take(int(r.AtMost(maxID)))
	r.Require(len(id) > 0)
	return NodeID(id)
}

// readList reads a list of up to most elements, each of at least size bytes. It rejects a length that the
// remaining input cannot fill, so a short message cannot cause a large allocation.
func readList[T any](r *reader, most int64, size int, read func() T) []T {
	n := int(r.AtMost(most))
	r.Require(n <= r.Len()/size)
	if n == 0 || r.Err() != nil {
		return nil
	}
	list := make([]T, n)
	for i := range list {
		list[i] = read()
	}
	return list
}

func (r *reader) suspects() []Suspect {
	return readList(r, maxList, 3, func() Suspect { return Suspect{Node: r.id(), Epoch: r.Uvarint()} })
}

func (r *reader) reports() []report {
	return readList(r, maxList, 4, func() report { return report{Node: r.id(), Epoch: r.Uvarint(), Voters: r.Uvarint()} })
}

func (r *reader) slots() []SlotVersion {
	return readList(r, maxSlots, 2, func() SlotVersion {
		return SlotVersion{Slot: uint16(r.AtMost(math.MaxUint16)), Version: r.Uvarint()}
	})
}
