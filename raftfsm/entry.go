package raftfsm

import (
	"encoding/binary"
	"fmt"
	"math"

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
	typeFound         Type = 1 // sets the cluster id at bootstrap
	typeRegister      Type = 2 // records the start of a member
	typePolicySet     Type = 3
	typePolicyDelete  Type = 4
	typePolicyReplace Type = 5 // replaces many policies atomically
	typeNodeAdd       Type = 6 // lets a removed node rejoin
	typeNodeRemove    Type = 7
	typeAssign        Type = 8  // gives unowned slots an owner
	typeTakeOver      Type = 9  // marks a node as down and reassigns its slots
	typeMove          Type = 10 // completes a handover of slots to another node
	typeAbortMove     Type = 11
	typeNodeDrain     Type = 12 // sets whether a running node must hand over all its slots
	typeSetReplica    Type = 13 // names the node that holds the replica of some slots
	typeSetBalance    Type = 14 // sets the rebalancing mode

	typeUseReservations Type = 15 // records the first use of a feature of reservationLevel
	typeUseLevel        Type = 16 // records the first use of a higher feature level
	typeDomainReplace   Type = 17 // replaces the Envoy domains atomically
	typeNodeExpire      Type = 18 // deletes a member that is down, and lets it return

	typeRecordsChange Type = 19 // changes the records of clients atomically
	typeGrantSet      Type = 20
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

	// These are typeRecordsChange and typeUndo with the times until which new billing dates wait.
	typeWaitingRecords Type = 32
	typeWaitingUndo    Type = 33

	typeKeysRevoked Type = 34
	typeSetHome     Type = 35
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
		typeFound:         {"found", 1, readAs(readFound)},
		typeRegister:      {"register", 1, readAs(readRegister)},
		typePolicySet:     {"policy-set", 1, readAs(readPolicySet)},
		typePolicyDelete:  {"policy-delete", 1, readAs(readPolicyDelete)},
		typePolicyReplace: {"policy-replace", 1, readAs(readPolicyReplace)},
		typeNodeAdd:       {"node-add", 1, readAs(readNodeAdd)},
		typeNodeRemove:    {"node-remove", 1, readAs(readNodeRemove)},
		typeAssign:        {"assign", 2, readAs(readAssign)},
		typeTakeOver:      {"take-over", 2, readAs(readTakeOver)},
		typeMove:          {"move", 2, readAs(readMove)},
		typeNodeDrain:     {"node-drain", 2, readAs(readNodeDrain)},
		typeAbortMove:     {"abort-move", 2, readAs(readAbortMove)},
		typeSetReplica:    {"set-replica", 3, readAs(readSetReplica)},
		typeSetBalance:    {"set-balance", 3, readAs(readSetBalance)},

		typeUseReservations: {"use-reservations", reservationLevel, readAs(readUseReservations)},
		typeUseLevel:        {"use-level", domainLevel, readAs(readUseLevel)},
		typeDomainReplace:   {"domain-replace", domainLevel, readAs(readDomainReplace)},
		typeNodeExpire:      {"node-expire", domainLevel, readAs(readNodeExpire)},

		typeRecordsChange: {"records-change", callerLevel, readAs(readRecordsChange)},
		typeGrantSet:      {"grant-set", callerLevel, readAs(readGrantSet)},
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

		typeWaitingRecords: {"waiting-records", quotaLevel, readAs(readWaitingRecords)},
		typeWaitingUndo:    {"waiting-undo", quotaLevel, readAs(readWaitingUndo)},
		typeKeysRevoked:    {"keys-revoked", quotaLevel, readAs(readKeysRevoked)},
		typeSetHome:        {"set-home", homeLevel, readAs(readSetHome)},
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

// unknownEntryError reports a Raft log entry that cannot be decoded, because it is damaged or a
// newer version wrote it. A node that finds such an entry in its log must stop.
type unknownEntryError struct {
	Type    Type
	Version byte
	Err     error // the decoding error; nil if the entry type is unknown
}

func (e *unknownEntryError) Error() string {
	if e.Err == nil {
		return fmt.Sprintf("a Raft log entry has type %d, which this version does not know: upgrade this node", e.Type)
	}
	return fmt.Sprintf("a Raft log entry (type %d, version %d) cannot be read: %v", e.Type, e.Version, e.Err)
}

func (e *unknownEntryError) Unwrap() error { return e.Err }

// Decode parses a Raft log entry. Every error is an *unknownEntryError.
func Decode(entry []byte) (RequestID, Command, error) {
	var id RequestID
	if len(entry) < entryHeaderSize {
		e := &unknownEntryError{Err: wire.ErrShort}
		if len(entry) > 1 {
			e.Type, e.Version = Type(entry[0]), entry[1]
		}
		return id, nil, e
	}
	t, version := Type(entry[0]), entry[1]
	copy(id[:], entry[2:])
	k, known := kinds()[t]
	if !known {
		return id, nil, &unknownEntryError{Type: t, Version: version}
	}
	if version != entryVersion {
		return id, nil, &unknownEntryError{t, version, fmt.Errorf("version %d is unknown", version)}
	}
	d := newDecoder(entry[entryHeaderSize:])
	command := k.read(d)
	if err := d.End(); err != nil {
		return id, nil, &unknownEntryError{t, version, err}
	}
	return id, command, nil
}

// Result is the outcome of a Raft log entry. The leader sends it to the proposing node, and the FSM
// keeps it to answer retries.
type Result struct {
	Index   uint64  // Raft log index of the entry
	Version uint64  // resulting policy version, record version, slot version or member epoch; see also GrantSet
	Existed bool    // the command found something to delete or assign
	Refusal Refusal // any value but notRefused means that nothing changed
	Want    uint64  // for refusedVersion: the policy version that the command required
	Have    uint64  // for refusedVersion: the actual policy version
	Reason  string  // for refusedReason: a message for people; its wording may differ between releases
}

// Refusal indicates whether and why the FSM refused a command.
type Refusal byte

// Values of Refusal. notRefused means that the command was applied.
const (
	notRefused     Refusal = 0
	refusedVersion Refusal = 1 // the policy does not have the required version
	refusedReason  Refusal = 2 // any other cause, described in Result.Reason
)

func refuse(format string, args ...any) Result {
	return Result{Refusal: refusedReason, Reason: fmt.Sprintf(format, args...)}
}

// err returns the refusal as a *policy.VersionError or a *RefusedError, or nil for notRefused.
func (r *Result) err() error {
	switch r.Refusal {
	case refusedVersion:
		return &policy.VersionError{Want: r.Want, Have: r.Have}
	case refusedReason:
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
	if r.Refusal = Refusal(d.Byte()); r.Refusal > refusedReason {
		d.Fail(fmt.Errorf("refusal %d is unknown", r.Refusal))
	}
	r.Existed = d.bool()
	r.Want, r.Have = d.Uvarint(), d.Uvarint()
	r.Reason = d.text()
	return r
}

// Raft log entries and Raft snapshots encode numbers as uvarints and strings with a length prefix.
// Decoding is strict: truncated input, trailing bytes and overlong uvarints are errors.

func appendNumber(b []byte, n uint64) []byte  { return binary.AppendUvarint(b, n) }
func appendText(b []byte, text string) []byte { return wire.AppendBytes(b, text) }

// decoder reads the values that the append functions encode.
type decoder struct{ wire.Reader }

func newDecoder(b []byte) *decoder { return &decoder{wire.NewCanonicalReader(b)} }

func (d *decoder) text() string { return string(d.Bytes()) }

// time reads Unix nanoseconds.
func (d *decoder) time() int64 { return d.AtMost(math.MaxInt64) }

func (d *decoder) requestID() (id RequestID) {
	copy(id[:], d.Take(len(id)))
	return id
}

func (d *decoder) bool() bool {
	b := d.Byte()
	if b > 1 {
		d.Fail(fmt.Errorf("invalid boolean value %d", b))
	}
	return b == 1
}

// appendOptional encodes a value that may be nil, such as the version that a command requires.
func appendOptional[T any](b []byte, value *T, appendOne func([]byte, T) []byte) []byte {
	if value == nil {
		return wire.AppendBool(b, false)
	}
	return appendOne(wire.AppendBool(b, true), *value)
}

func readOptional[T any](d *decoder, readOne func() T) *T {
	if !d.bool() {
		return nil
	}
	return new(readOne())
}

// readSorted is wire.ReadList for elements whose names must ascend. what names an element in the error.
func readSorted[T any](d *decoder, what string, readOne func(*decoder) T, name func(T) string) []T {
	previous := "" // no name is empty
	return wire.ReadList(d, func(d *decoder) T {
		element := readOne(d)
		if d.Err() != nil {
			return element
		}
		if name(element) <= previous {
			d.Fail(fmt.Errorf("%s %q is out of order", what, name(element)))
		}
		previous = name(element)
		return element
	})
}

// readVersioned returns the reader of an element that follows its version, as in a Raft snapshot.
func readVersioned[T interface{ WithVersion(uint64) T }](readOne func(*decoder) T) func(*decoder) T {
	return func(d *decoder) T {
		version, element := d.Uvarint(), readOne(d)
		if d.Err() != nil {
			return element
		}
		return element.WithVersion(version)
	}
}
