package policy

import (
	"hash/maphash"
	"slices"
	"sync"

	"github.com/tidwall/btree"
)

// CountsKeptFor is how long after an edit its undo brings back the counts of quotas: 24 hours, in nanoseconds.
const CountsKeptFor int64 = 24 * 3600 * 1_000_000_000

const (
	// undoGrace is how many nanoseconds longer a detour lasts, so that the owners can act on a late undo.
	undoGrace = 3600 * 1_000_000_000

	maxDetourNotes  = 200_000 // of edits of policies, and again of edits of records
	maxSubjectEdits = 8       // of one bucket name or client; each adds work to its decisions
)

// detourTable holds the notes of recent edits. Only a result of copy that no View has yet may be changed.
type detourTable struct {
	copying sync.Mutex // as in View

	edits    *btree.Map[uint64, notedEdit]
	lists    pagedArray[[]*note] // immutable lists, by the hash of a subject
	seed     maphash.Seed
	count    [2]int   // of the notes, by notedEdit.kind
	end      [2]int64 // no note of each kind ends later
	lastUndo uint64
}

type notedEdit struct {
	at       int64
	undoneBy uint64
	notes    []*note // not empty
}

func (e *notedEdit) end() int64 { return e.at + CountsKeptFor + undoGrace }

// The kinds of notes and edits. Neither displaces the other.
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

func (e *notedEdit) kind() int { return e.notes[0].kind() }

// subjects returns the client or the bucket names under which n is listed.
func (n *note) subjects() []string {
	if n.client != "" {
		return []string{n.client}
	}
	return slices.Compact([]string{string(policyOf([]byte(n.from))), string(policyOf([]byte(n.to)))})
}

func (t *detourTable) copy() *detourTable {
	if t == nil {
		return &detourTable{edits: &btree.Map[uint64, notedEdit]{}, seed: maphash.MakeSeed()}
	}
	t.copying.Lock()
	defer t.copying.Unlock()
	return &detourTable{
		edits: t.edits.Copy(), lists: t.lists.copy(), seed: t.seed, count: t.count, end: t.end, lastUndo: t.lastUndo,
	}
}

func (t *detourTable) listOf(subject []byte) uint32 {
	list, _ := splitHash(maphash.Bytes(t.seed, subject))
	return list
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
	for _, n := range t.lists.at(t.listOf(subject)) {
		if n.client == string(client) {
			return true
		}
	}
	return false
}

// holds reports whether the edit with the given ID still has a note for the detour of n. t may be nil.
func (t *detourTable) holds(id uint64, n *note) bool {
	if t == nil {
		return false
	}
	same := func(other *note) bool {
		return other.edit == id && other.client == n.client && other.from == n.from && other.to == n.to
	}
	lacks := func(subject string) bool { return !slices.ContainsFunc(t.lists.at(t.listOf([]byte(subject))), same) }
	return !slices.ContainsFunc(n.subjects(), lacks)
}

// add stores notes of the edit with the given ID, which may already have some.
func (t *detourTable) add(id uint64, at int64, notes []note) {
	if len(notes) == 0 {
		return
	}
	edit, _ := t.edits.Get(id)
	edit.at = at
	edit.notes = slices.Clip(edit.notes)
	for _, n := range notes {
		n.edit = id
		t.end[n.kind()] = max(t.end[n.kind()], edit.end())
		edit.notes = append(edit.notes, &n)
		for _, subject := range n.subjects() {
			t.list(subject, &n)
		}
	}
	t.edits.Set(id, edit)
	t.count[edit.kind()] += len(notes)
}

// list makes n a note of subject, in place of those of its oldest edit if it has too many.
func (t *detourTable) list(subject string, n *note) {
	i := t.listOf([]byte(subject))
	list := slices.Concat(t.lists.at(i), []*note{n})
	isOwn := func(other *note) bool { return other.client == n.client && slices.Contains(other.subjects(), subject) }
	var edits []uint64
	for _, other := range list {
		if !slices.Contains(edits, other.edit) && isOwn(other) {
			edits = append(edits, other.edit)
		}
	}
	if len(edits) > maxSubjectEdits {
		list = slices.DeleteFunc(list, func(other *note) bool { return other.edit == slices.Min(edits) && isOwn(other) })
	}
	t.lists.set(i, list)
}

// canUndo reports whether an edit has notes, and is neither undone nor too old at the given time. t may be nil.
func (t *detourTable) canUndo(id uint64, at int64) bool {
	if t == nil {
		return false
	}
	edit, ok := t.edits.Get(id)
	return ok && edit.undoneBy == 0 && at-edit.at <= CountsKeptFor
}

// undo marks an edit as undone at the given time, if it can be.
func (t *detourTable) undo(id, by uint64, at int64) {
	if t.canUndo(id, at) {
		edit, _ := t.edits.Get(id)
		edit.undoneBy = by
		t.edits.Set(id, edit)
		t.lastUndo = max(t.lastUndo, by)
	}
}

// trim deletes the edits that have ended by now, and the oldest ones of a kind with too many notes.
func (t *detourTable) trim(now int64) {
	t.edits.Copy().Scan(func(id uint64, edit notedEdit) bool {
		if now < edit.end() && t.count[edit.kind()] <= maxDetourNotes {
			return slices.Max(t.count[:]) > maxDetourNotes
		}
		t.edits.Delete(id)
		t.count[edit.kind()] -= len(edit.notes)
		for _, n := range edit.notes {
			for _, subject := range n.subjects() {
				i := t.listOf([]byte(subject))
				t.lists.set(i, slices.DeleteFunc(slices.Clone(t.lists.at(i)), func(n *note) bool { return n.edit == id }))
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
	_, oldest, _ := t.edits.Min()
	return now >= oldest.end()
}

func (v *View) withTable(t *detourTable) *View {
	next := v.copy()
	if next.detours = t; t.edits.Len() == 0 {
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
