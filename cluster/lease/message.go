package lease

import (
	"encoding/binary"
	"errors"
	"math"

	"github.com/rlserver/rlserver/internal/base/wire"
)

// Message is a lease message (Request, answer, poll, testimony) or a handover message (Copy,
// Receipt).
type Message interface {
	kind() byte
}

// Request asks a voter for a lease grant. Every node sends it to every voter.
type Request struct {
	Epoch  uint64 // Raft log index of the sender's registration
	Sent   int64  // the sender's clock before sending, not negative; the answer echoes it
	Lease  int64  // requested duration of the grant, in nanoseconds
	Voters uint64 // Raft log index of the sender's voter set; never decreases within an epoch
}

// verdict states whether a voter granted a Request.
type verdict byte

// Possible results of a grant request.
const (
	// promised grants the request: the voter will not vote for a takeover of the node's slots for
	// the requested duration plus the worst-case clock drift.
	promised verdict = 1
	// behind means that the voter has not applied the requester's registration yet.
	behind verdict = 2
	// refused means that the voter has fenced the epoch or knows that it has ended. The requester
	// must register again to get further grants.
	refused verdict = 3
)

// answer is a voter's reply to a grant Request.
type answer struct {
	Epoch   uint64 // copied from Request.Epoch
	Sent    int64  // copied from Request.Sent
	Verdict verdict
}

// Suspect identifies a node, with its epoch, that has stopped sending grant requests to the leader.
type Suspect struct {
	Node  NodeID
	Epoch uint64
}

// poll is the leader's request that a voter fence the suspects: refuse them all further lease
// grants, so that their slots can be taken over. It also asks which voter set each node uses.
type poll struct {
	Suspects []Suspect // the nodes to fence; at most maxList
}

// report records which voter set a node uses for its lease, as stated in the node's Request.
type report struct {
	Node   NodeID
	Epoch  uint64
	Voters uint64
}

// testimony is a voter's reply to a poll. The voter never again grants a lease to the epochs in
// Withdrawn. This holds only while Epoch is the voter's current epoch, because a restarted voter
// has forgotten what it fenced.
type testimony struct {
	Epoch     uint64    // the voter's epoch; 0 if it is unregistered and so fences nothing
	Withdrawn []Suspect // the epochs that the voter has fenced; at most maxList
	Reports   []report  // the voter set that each node uses; at most maxList
}

func (Request) kind() byte   { return 1 }
func (answer) kind() byte    { return 2 }
func (poll) kind() byte      { return 3 }
func (testimony) kind() byte { return 4 }
func (Copy) kind() byte      { return 5 }
func (Receipt) kind() byte   { return 6 }

// Envelope is a message with its recipient.
type Envelope struct {
	To      NodeID
	Message Message
}

// Register asks the caller to propose this node's registration to the Raft log. The caller adds the
// node's name, addresses and feature level.
type Register struct {
	Nonce Nonce
	Lease int64 // the node's lease time, in nanoseconds
}

// TakeOver asks the leader to propose a Raft entry that ends a node's epoch and reassigns its
// slots. The state machine applies the entry only if Epoch is still current and Witnesses contains
// a majority of the current voters, each with its current epoch.
type TakeOver struct {
	Node      NodeID
	Epoch     uint64
	Witnesses []Witness
	Silent    []Suspect // nodes that may be taken over next, and so should get no slots
}

// Witness is one vote for a takeover: a voter that refuses the failed node all further lease
// grants, with the voter's own epoch (Raft log index of its registration) when it voted.
type Witness struct {
	Node  NodeID
	Epoch uint64
}

// Output lists what the caller must do after a step of a Node. The caller must publish Lease before
// it sends any message, because a Request assures the voters that this node no longer uses a lease
// from an older voter set.
type Output struct {
	Lease     Lease
	Send      []Envelope
	Register  *Register // registration to propose, or nil
	TakeOvers []TakeOver
}

func (o *Output) send(to NodeID, m Message) {
	o.Send = append(o.Send, Envelope{To: to, Message: m})
}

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
