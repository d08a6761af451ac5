package policy

import (
	"encoding/binary"
	"fmt"
	"hash/maphash"
	"math"
	"slices"
	"sync"

	"github.com/rlserver/rlserver/internal/base/calendar"
	"github.com/rlserver/rlserver/internal/base/wire"
	"github.com/rlserver/rlserver/limit"
)

// CountsKeptFor is how long after a change its undo brings back the counts of quotas: 24 hours, in nanoseconds.
const CountsKeptFor int64 = 24 * 3600 * 1_000_000_000

const (
	// undoGrace is how many nanoseconds longer a detour lasts, so that the owners can act on a late undo.
	undoGrace = 3600 * 1_000_000_000

	maxDetourNotes    = 200_000 // of changes of policies, and again of changes of records
	maxSubjectChanges = 8       // of one bucket name or client; each adds work to its decisions
)

// detourTable holds the notes of recent changes. Only a result of copy that no View has yet may be changed.
type detourTable struct {
	copying sync.Mutex // as in View

	changes  changeTree
	lists    pagedArray[[]*note] // immutable lists, by the hash of a subject
	seed     maphash.Seed
	count    [2]int   // of the notes, by notedChange.kind
	end      [2]int64 // no note of each kind ends later
	lastUndo uint64
}

type notedChange struct {
	at       int64
	undoneBy uint64
	notes    []*note // not empty
}

func (c *notedChange) end() int64 { return c.at + CountsKeptFor + undoGrace }

// The kinds of notes and changes. Neither displaces the other.
const (
	ofPolicies = iota
	ofRecords
)

func (n *note) kind() int {
	if n.client == "" {
		return ofPolicies
	}
	return ofRecords
}

func (c *notedChange) kind() int { return c.notes[0].kind() }

// subjects returns the client or the bucket names under which n is listed.
func (n *note) subjects() []string {
	if n.client != "" {
		return []string{n.client}
	}
	return slices.Compact([]string{string(BucketNameOf([]byte(n.from))), string(BucketNameOf([]byte(n.to)))})
}

func (t *detourTable) copy() *detourTable {
	if t == nil {
		t = &detourTable{seed: maphash.MakeSeed()}
	}
	t.copying.Lock()
	defer t.copying.Unlock()
	return &detourTable{
		changes: t.changes.copy(), lists: t.lists.copy(), seed: t.seed, count: t.count, end: t.end, lastUndo: t.lastUndo,
	}
}

func (t *detourTable) mayHaveBucket(bucket []byte, now int64) bool {
	name, client := subjectsOf(bucket)
	return t.mayHave(name, client, now)
}

func (t *detourTable) mayHave(name, client []byte, now int64) bool {
	return now < t.end[ofPolicies] && t.has(name, nil) || now < t.end[ofRecords] && t.has(client, client)
}

// has reports whether the list of subject has a note of the client, or with nil, one about all clients.
func (t *detourTable) has(subject, client []byte) bool {
	for _, n := range t.lists.at(listOf(t.seed, subject)) {
		if n.client == string(client) {
			return true
		}
	}
	return false
}

// holds reports whether the change with the given ID still has a note for the detour of n. t may be nil.
func (t *detourTable) holds(id uint64, n *note) bool {
	if t == nil {
		return false
	}
	same := func(other *note) bool {
		return other.changeID == id && other.client == n.client && other.from == n.from && other.to == n.to
	}
	lacks := func(subject string) bool {
		return !slices.ContainsFunc(t.lists.at(listOf(t.seed, []byte(subject))), same)
	}
	return !slices.ContainsFunc(n.subjects(), lacks)
}

// add stores notes of the change with the given ID, which may already have some.
func (t *detourTable) add(id uint64, at int64, notes []note) {
	if len(notes) == 0 {
		return
	}
	change, _ := changesIn(t.changes).Get(id)
	change.at = at
	change.notes = slices.Clip(change.notes)
	for _, n := range notes {
		n.changeID = id
		t.end[n.kind()] = max(t.end[n.kind()], change.end())
		change.notes = append(change.notes, &n)
		for _, subject := range n.subjects() {
			t.list(subject, &n)
		}
	}
	changesIn(t.changes).Set(id, change)
	t.count[change.kind()] += len(notes)
}

// list makes n a note of subject, in place of those of its oldest change if it has too many.
func (t *detourTable) list(subject string, n *note) {
	i := listOf(t.seed, []byte(subject))
	list := slices.Concat(t.lists.at(i), []*note{n})
	isOwn := func(other *note) bool { return other.client == n.client && slices.Contains(other.subjects(), subject) }
	var ids []uint64
	for _, other := range list {
		if !slices.Contains(ids, other.changeID) && isOwn(other) {
			ids = append(ids, other.changeID)
		}
	}
	if len(ids) > maxSubjectChanges {
		list = slices.DeleteFunc(list, func(other *note) bool { return other.changeID == slices.Min(ids) && isOwn(other) })
	}
	t.lists.set(i, list)
}

// canUndo reports whether a change has notes, and is neither undone nor too old at the given time. t may be nil.
func (t *detourTable) canUndo(id uint64, at int64) bool {
	if t == nil {
		return false
	}
	change, ok := changesIn(t.changes).Get(id)
	return ok && change.undoneBy == 0 && at-change.at <= CountsKeptFor
}

// undo records that a change was undone at the given time, if it can be.
func (t *detourTable) undo(id, by uint64, at int64) {
	if t.canUndo(id, at) {
		change, _ := changesIn(t.changes).Get(id)
		change.undoneBy = by
		changesIn(t.changes).Set(id, change)
		t.lastUndo = max(t.lastUndo, by)
	}
}

// trim deletes the changes that have ended by now, and the oldest ones of a kind with too many notes.
func (t *detourTable) trim(now int64) {
	changesIn(t.changes).Copy().Scan(func(id uint64, change notedChange) bool {
		if now < change.end() && t.count[change.kind()] <= maxDetourNotes {
			return slices.Max(t.count[:]) > maxDetourNotes
		}
		changesIn(t.changes).Delete(id)
		t.count[change.kind()] -= len(change.notes)
		for _, n := range change.notes {
			for _, subject := range n.subjects() {
				i := listOf(t.seed, []byte(subject))
				t.lists.set(i, slices.DeleteFunc(slices.Clone(t.lists.at(i)), func(n *note) bool { return n.changeID == id }))
			}
		}
		return true
	})
}

// hasEnded reports whether trim has work at now. t may be nil.
func (t *detourTable) hasEnded(now int64) bool {
	if t == nil {
		return false
	}
	_, oldest, _ := changesIn(t.changes).Min()
	return now >= oldest.end()
}

func (v *View) withTable(t *detourTable) *View {
	next := v.copy()
	if next.detours = t; changesIn(t.changes).Len() == 0 {
		next.detours = nil
	}
	return next
}

// WithoutDetours returns v without its detours.
func (v *View) WithoutDetours() *View {
	if v.detours == nil {
		return v
	}
	return v.withTable((*detourTable).copy(nil))
}

// SaveDetours calls write with the detours of v, if any, in pieces of a few MiB at most. DESIGN.md has the format.
func (v *View) SaveDetours(write func(piece []byte)) {
	const groupNotes, pieceBytes = 1000, 1 << 20
	if v.detours == nil {
		return
	}
	var b []byte
	for id, change := range changesIn(v.detours.changes).Scan {
		for group := range slices.Chunk(change.notes, groupNotes) {
			if len(b) > pieceBytes {
				write(b)
				b = nil
			}
			for _, number := range []uint64{id, uint64(change.at), change.undoneBy} {
				b = binary.AppendUvarint(b, number)
			}
			b = wire.AppendList(b, group, appendNote)
		}
	}
	write(b)
}

// WithDetours returns v with the detours in a piece from SaveDetours added.
func (v *View) WithDetours(piece []byte) (*View, error) {
	t := v.detours.copy()
	for r := wire.NewReader(piece); r.Len() > 0; {
		id := r.Uvarint()
		at := r.AtMost(math.MaxInt64)
		undoneBy := r.Uvarint()
		notes := wire.ReadList(&r, readNote)
		if r.Err() != nil {
			return nil, fmt.Errorf("policy: the detours of change %d are malformed: %w", id, r.Err())
		}
		t.add(id, at, notes)
		t.undo(id, undoneBy, at)
	}
	return v.withTable(t), nil
}

func appendNote(b []byte, n *note) []byte {
	b = wire.AppendBytes(wire.AppendBytes(b, n.client), n.from)
	if n.isAnchor() {
		return binary.AppendVarint(wire.AppendBytes(b, n.anchor), n.anchorSince)
	}
	b = wire.AppendBytes(b, n.to)
	for _, number := range []int64{n.limit, int64(n.spec.Algorithm), n.spec.Limit, n.spec.Window, n.spec.Burst} {
		b = binary.AppendUvarint(b, uint64(number))
	}
	if n.spec.Calendar == nil {
		return append(b, 0)
	}
	return wire.AppendBool(wire.AppendBytes(b, n.spec.Calendar.Text), n.takeAnchors)
}

func readNote(r *wire.Reader) note {
	n := note{client: string(r.Bytes()), from: string(r.Bytes())}
	if n.isAnchor() {
		n.anchor = string(r.Bytes())
		n.anchorSince = r.Varint()
		return n
	}
	number := func() int64 { return r.AtMost(math.MaxInt64) }
	n.to = string(r.Bytes())
	n.limit = number()
	var err error
	n.spec, err = limit.StoredSpec(limit.Algorithm(r.Byte()), number(), number(), number())
	if text := r.Bytes(); len(text) > 0 && err == nil {
		n.spec.Calendar, err = calendar.Parse(string(text))
		n.takeAnchors = r.AtMost(1) == 1
	}
	if err != nil {
		r.Fail(err)
	}
	return n
}
