package raftfsm

import (
	"fmt"

	"github.com/rlserver/rlserver/internal/base/wire"
	"github.com/rlserver/rlserver/policy"
)

// RequestID is the random id of a write. It ensures that a retried write is applied only once.
type RequestID [16]byte

// Type identifies the command in a Raft log entry. The numbers are stored on disk, so they must
// never change or be reused.
type Type byte

// Types of Raft log entries.
const (
	TypeFound         Type = 1 // sets the cluster id at bootstrap
	TypeRegister      Type = 2 // records the start of a member
	TypePolicySet     Type = 3
	TypePolicyDelete  Type = 4
	TypePolicyReplace Type = 5 // replaces many policies atomically
	TypeNodeAdd       Type = 6 // lets a removed node rejoin
	TypeNodeRemove    Type = 7
	TypeAssign        Type = 8  // gives unowned slots an owner
	TypeTakeOver      Type = 9  // marks a node as down and reassigns its slots
	TypeMove          Type = 10 // completes a handover of slots to another node
	TypeAbortMove     Type = 11
	TypeNodeDrain     Type = 12 // sets whether a running node must hand over all its slots
	TypeSetReplica    Type = 13 // names the node that holds the replica of some slots
	TypeSetBalance    Type = 14 // sets the rebalancing mode

	TypeUseReservations Type = 15 // records the first use of a feature of reservationLevel
	TypeUseLevel        Type = 16 // records the first use of a higher feature level
	TypeDomainReplace   Type = 17 // replaces the Envoy domains atomically
	TypeNodeExpire      Type = 18 // deletes a member that is down, and lets it return

	TypeRecordsChange Type = 19 // changes the records of clients atomically
	TypeGrantSet      Type = 20
	typeGrantsExpire  Type = 21 // deletes grants that have ended

	typeCopiesReturned Type = 22
	typeSetZone        Type = 23
	typeSigned         Type = 24 // another entry with its origin, for the history
	typeUndo           Type = 25
	typeResetsNoted    Type = 26
	typeListChange     Type = 27
	typePiece          Type = 28 // a part of a large entry
	typePiecesDrop     Type = 29

	typeForget Type = 30 // removes the values of a change from the history

	typeSetSlow Type = 31
)

// kind describes one type of Raft log entry.
type kind struct {
	name  string
	level uint64                 // feature level that introduced the type
	read  func(*decoder) Command // decodes the entry's payload
}

// kinds returns the descriptions of all entry types.
func kinds() map[Type]kind {
	return map[Type]kind{
		TypeFound:         {"found", 1, readAs(readFound)},
		TypeRegister:      {"register", 1, readAs(readRegister)},
		TypePolicySet:     {"policy-set", 1, readAs(readPolicySet)},
		TypePolicyDelete:  {"policy-delete", 1, readAs(readPolicyDelete)},
		TypePolicyReplace: {"policy-replace", 1, readAs(readPolicyReplace)},
		TypeNodeAdd:       {"node-add", 1, readAs(readNodeAdd)},
		TypeNodeRemove:    {"node-remove", 1, readAs(readNodeRemove)},
		TypeAssign:        {"assign", 2, readAs(readAssign)},
		TypeTakeOver:      {"take-over", 2, readAs(readTakeOver)},
		TypeMove:          {"move", 2, readAs(readMove)},
		TypeNodeDrain:     {"node-drain", 2, readAs(readNodeDrain)},
		TypeAbortMove:     {"abort-move", 2, readAs(readAbortMove)},
		TypeSetReplica:    {"set-replica", 3, readAs(readSetReplica)},
		TypeSetBalance:    {"set-balance", 3, readAs(readSetBalance)},

		TypeUseReservations: {"use-reservations", reservationLevel, readAs(readUseReservations)},
		TypeUseLevel:        {"use-level", domainLevel, readAs(readUseLevel)},
		TypeDomainReplace:   {"domain-replace", domainLevel, readAs(readDomainReplace)},
		TypeNodeExpire:      {"node-expire", domainLevel, readAs(readNodeExpire)},

		TypeRecordsChange: {"records-change", callerLevel, readAs(readRecordsChange)},
		TypeGrantSet:      {"grant-set", callerLevel, readAs(readGrantSet)},
		typeGrantsExpire:  {"grants-expire", callerLevel, readAs(readGrantsExpire)},

		typeCopiesReturned: {"copies-returned", gapLevel, readAs(readCopiesReturned)},
		typeSetZone:        {"set-zone", gapLevel, readAs(readSetZone)},
		typeSigned:         {"signed", gapLevel, readAs(readSigned)},
		typeUndo:           {"undo", gapLevel, readAs(readUndo)},
		typeResetsNoted:    {"resets-noted", gapLevel, readAs(readResetsNoted)},
		typeListChange:     {"list-change", gapLevel, readAs(readListChange)},
		typePiece:          {"piece", gapLevel, readAs(readPiece)},
		typePiecesDrop:     {"pieces-drop", gapLevel, readAs(readPiecesDrop)},

		typeForget: {"forget", prefetchLevel, readAs(readForget)},

		typeSetSlow: {"set-slow", slowLevel, readAs(readSetSlow)},
	}
}

func readAs[C Command](read func(*decoder) C) func(*decoder) Command {
	return func(d *decoder) Command { return read(d) }
}

// Command is the decoded content of a Raft log entry: one change to the cluster state.
type Command interface {
	kind() Type
	append(b []byte) []byte
	// apply executes or refuses the command at the given Raft log index. It must be deterministic,
	// because every node applies the command to its own copy of the state.
	apply(s *state, index uint64) Result
}

// entryHeaderSize is the number of bytes before an entry's payload: type, version and request id.
const entryHeaderSize = 2 + len(RequestID{})

// entryVersion is the format version of the payload. Every type of entry has only this one.
const entryVersion = 1

// Encode returns the Raft log entry for a command.
func Encode(id RequestID, c Command) []byte {
	b := append(make([]byte, 0, 64), byte(c.kind()), entryVersion)
	return c.append(append(b, id[:]...))
}

// UnknownEntryError reports a Raft log entry that cannot be decoded, because it is damaged or a
// newer version wrote it. A node that finds such an entry in its log must stop.
type UnknownEntryError struct {
	Type    Type
	Version byte
	Err     error // the decoding error; nil if the entry type is unknown
}

func (e *UnknownEntryError) Error() string {
	if e.Err == nil {
		return fmt.Sprintf("a Raft log entry has type %d, which this version does not know: upgrade this node", e.Type)
	}
	return fmt.Sprintf("a Raft log entry (type %d, version %d) cannot be read: %v", e.Type, e.Version, e.Err)
}

func (e *UnknownEntryError) Unwrap() error { return e.Err }

// Decode parses a Raft log entry. Every error is an *UnknownEntryError.
func Decode(entry []byte) (RequestID, Command, error) {
	var id RequestID
	if len(entry) < entryHeaderSize {
		e := &UnknownEntryError{Err: wire.ErrShort}
		if len(entry) > 1 {
			e.Type, e.Version = Type(entry[0]), entry[1]
		}
		return id, nil, e
	}
	t, version := Type(entry[0]), entry[1]
	copy(id[:], entry[2:])
	k, known := kinds()[t]
	if !known {
		return id, nil, &UnknownEntryError{Type: t, Version: version}
	}
	if version != entryVersion {
		return id, nil, &UnknownEntryError{t, version, fmt.Errorf("version %d is unknown", version)}
	}
	d := newDecoder(entry[entryHeaderSize:])
	command := k.read(d)
	if err := d.End(); err != nil {
		return id, nil, &UnknownEntryError{t, version, err}
	}
	return id, command, nil
}

// Result is the outcome of a Raft log entry. The leader sends it to the proposing node, and the FSM
// keeps it to answer retries.
type Result struct {
	Index   uint64  // Raft log index of the entry
	Version uint64  // resulting policy version, record version, slot version or member epoch; see also GrantSet
	Existed bool    // the command found something to delete or assign
	Refusal Refusal // any value but Done means that nothing changed
	Want    uint64  // for RefusedVersion: the policy version that the command required
	Have    uint64  // for RefusedVersion: the actual policy version
	Reason  string  // for RefusedReason: a message for people; its wording may differ between releases
}

// Refusal indicates whether and why the FSM refused a command.
type Refusal byte

// Values of Refusal. Done means that the command was applied.
const (
	Done           Refusal = 0
	RefusedVersion Refusal = 1 // the policy does not have the required version
	RefusedReason  Refusal = 2 // any other cause, described in Result.Reason
)

func refuse(format string, args ...any) Result {
	return Result{Refusal: RefusedReason, Reason: fmt.Sprintf(format, args...)}
}

// err returns the refusal as a *policy.VersionError or a *RefusedError, or nil for Done.
func (r *Result) err() error {
	switch r.Refusal {
	case RefusedVersion:
		return &policy.VersionError{Want: r.Want, Have: r.Have}
	case RefusedReason:
		return &RefusedError{r.Reason}
	default:
		return nil
	}
}

// Append appends the binary encoding of the result to b.
func (r *Result) Append(b []byte) []byte {
	b = append(appendNumber(appendNumber(b, r.Index), r.Version), byte(r.Refusal))
	b = wire.AppendBool(b, r.Existed)
	return appendText(appendNumber(appendNumber(b, r.Want), r.Have), r.Reason)
}

func readResult(d *decoder) (r Result) {
	r.Index, r.Version = d.Uvarint(), d.Uvarint()
	if r.Refusal = Refusal(d.Byte()); r.Refusal > RefusedReason {
		d.Fail(fmt.Errorf("refusal %d is unknown", r.Refusal))
	}
	r.Existed = d.bool()
	r.Want, r.Have = d.Uvarint(), d.Uvarint()
	r.Reason = d.text()
	return r
}

// ParseResult decodes the output of Result.Append.
func ParseResult(b []byte) (Result, error) {
	d := newDecoder(b)
	r := readResult(d)
	return r, d.End()
}
