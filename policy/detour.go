package policy

import (
	"bytes"
	"cmp"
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

// Detour says that a recent change has given a quota other windows, or has sent its requests to another bucket
// of the same slot. The owner of the buckets goes on counting the old way, in case the change is undone.
type Detour struct {
	Edit     uint64 // Edit.ID
	At       int64  // Edit.At
	UndoneBy uint64 // the ID of the change that has undone it, or 0

	From, To []byte     // the keys of the quota's bucket before and after the change
	Spec     limit.Spec // of From before the change, with the client's anchor at that time
	Since    int64      // when that anchor was set, in Unix nanoseconds, or 0
	Counts   bool       // without the change, the charge in question would have gone to From
}

// Moves reports whether d leads to another bucket.
func (d *Detour) Moves() bool { return !bytes.Equal(d.From, d.To) }

// MayDetour is a fast test that is true if Detours has a result.
func (v *View) MayDetour(bucket []byte, now int64) bool {
	return v.detours != nil && v.detours.mayHaveBucket(bucket, now)
}

// LastUndo returns the ID of the last change that has undone a detour, or 0.
func (v *View) LastUndo() uint64 {
	if v.detours == nil {
		return 0
	}
	return v.detours.lastUndo
}

// Detours returns the detours from and to a bucket, newest first. chargedLimit is the limit with which the
// bucket is being charged, or 0. It tells the policies of a shared bucket apart.
func (v *View) Detours(bucket []byte, chargedLimit, now int64) (all []Detour) {
	if v.detours == nil {
		return nil
	}
	name, client := subjectsOf(bucket)
	if !v.detours.mayHave(name, client, now) {
		return nil
	}
	key := bytes.Clone(bucket)
	record := v.records.named(client).fields()
	// Going back through the notes gives the anchor and the windows that applied before each change.
	anchor, since := record.anchor, record.anchorSince
	var own windows
	if r := v.RuleOf(key); r != nil {
		own = r.windows()
	}
	for _, n := range v.detours.notesOf(make([]*note, 0, maxSubjectChanges), key, name, client) {
		former := n.windows
		switch {
		case n.isAnchor():
			anchor, since = []byte(n.anchor), n.anchorSince
			former = own
		case n.from == n.to:
			own = former
		}
		change, _ := changesIn(v.detours.changes).Get(n.changeID)
		if now >= change.end() || n.isAnchor() && !former.takeAnchors {
			continue
		}
		d := Detour{Edit: n.changeID, At: change.at, UndoneBy: change.undoneBy, Spec: former.with(anchor), Since: since}
		d.From, d.To = n.keys(key)
		d.Counts = bytes.Equal(d.To, key) && (n.limit == 0 || n.limit == chargedLimit)
		all = withDetour(all, &d)
	}
	return all
}

// withDetour adds d to all. Of those that differ only in their policy, the last one that counts remains.
func withDetour(all []Detour, d *Detour) []Detour {
	for i := range all {
		if other := &all[i]; other.Edit == d.Edit && bytes.Equal(other.From, d.From) && bytes.Equal(other.To, d.To) {
			if d.Counts {
				*other = *d
			}
			return all
		}
	}
	return append(all, *d)
}

// note stands for the detours of one change that all buckets of a policy take, or those of one client.
// It is immutable.
type note struct {
	changeID uint64
	client   string // empty if the note is about all clients
	from, to string // key prefixes; both are empty if the client's anchor has changed
	limit    int64  // if not 0, only charges of to with this limit count
	windows         // of from

	anchor      string // the client's former anchor
	anchorSince int64
}

func (n *note) isAnchor() bool { return n.from == "" }

// keys returns the buckets between which n leads. key is one of them.
func (n *note) keys(key []byte) (from, to []byte) {
	if n.from == n.to {
		return key, key
	}
	if values, ok := bytes.CutPrefix(key, []byte(n.to)); ok {
		return append([]byte(n.from), values...), key
	}
	return key, append([]byte(n.to), key[len(n.from):]...)
}

// notesOf appends to the empty slice found the notes about a bucket with the given subjects, newest first. Within a
// change, the more specific ones come later.
func (t *detourTable) notesOf(found []*note, key, name, client []byte) []*note {
	add := func(list []*note, client []byte) {
		for _, n := range list {
			if n.client == string(client) && (bytes.HasPrefix(key, []byte(n.from)) || bytes.HasPrefix(key, []byte(n.to))) {
				found = append(found, n)
			}
		}
	}
	add(t.lists.at(listOf(t.seed, name)), nil)
	if len(client) > 0 {
		add(t.lists.at(listOf(t.seed, client)), client)
	}
	slices.SortFunc(found, func(a, b *note) int {
		return cmp.Or(cmp.Compare(b.changeID, a.changeID), cmp.Compare(a.from, b.from), cmp.Compare(a.limit, b.limit))
	})
	return found
}

// subjectsOf returns the BucketName in a bucket's key, and its client if the policy has exactly PER client.
// Every decision may call it, so it avoids the cost of a wire.Reader.
func subjectsOf(bucket []byte) (name, client []byte) {
	const perClient = "\x01\x06" + attrClient
	length, n := binary.Uvarint(bucket)
	if n <= 0 || length > uint64(len(bucket)-n) {
		return nil, nil
	}
	name, rest := bucket[n:][:length], bucket[n:][length:]
	if len(rest) > len(perClient) && string(rest[:len(perClient)]) == perClient {
		_, n = binary.Uvarint(rest[len(perClient):])
		client = rest[len(perClient)+max(n, 0):]
	}
	return name, client
}

// windows is the spec of a policy, and whether a client's anchor replaces its own.
type windows struct {
	spec        limit.Spec
	takeAnchors bool
}

func (r *Rule) windows() windows { return windows{r.Spec, r.takesAnchors()} }

func (w windows) with(anchor []byte) limit.Spec {
	if w.takeAnchors && len(anchor) > 0 {
		w.spec.Calendar = calendar.WithAnchor(w.spec.Calendar, anchor)
	}
	return w.spec
}

// ScheduleSince is like Schedule, but since also knows the changes of policies that the bucket's detours have, and
// ignores the changes that were undone. It is 0 if the time is not known. A bucket that no policy charges any more goes on
// in the windows that it had before, as long as that change can be undone.
func (v *View) ScheduleSince(bucket []byte, now int64) (spec limit.Spec, since int64) {
	spec, since, charged := v.Schedule(bucket)
	detours := v.Detours(bucket, 0, now)
	if i := slices.IndexFunc(detours, func(d Detour) bool { return !d.Moves() && d.UndoneBy == 0 }); !charged && i >= 0 {
		return detours[i].Spec, v.SinceBefore(&detours[i], now)
	}
	return spec, sinceBy(detours, spec, since)
}

// SinceBefore is the time that ScheduleSince would have returned for d.From just before the change of d.
func (v *View) SinceBefore(d *Detour, now int64) int64 {
	earlier := slices.DeleteFunc(v.Detours(d.From, 0, now), func(other Detour) bool { return other.Edit >= d.Edit })
	return sinceBy(earlier, d.Spec, d.Since)
}

// sinceBy corrects since, the time of the anchor in spec, by the detours that came before spec.
func sinceBy(detours []Detour, spec limit.Spec, since int64) int64 {
	for _, d := range detours {
		isUndo := slices.ContainsFunc(detours, func(undone Detour) bool { return undone.UndoneBy == d.Edit })
		switch same := d.Spec.Calendar == spec.Calendar; {
		case d.Moves():
		case d.UndoneBy != 0 && same:
			since = d.Since
		case d.UndoneBy == 0 && !same && !isUndo:
			return max(since, d.At)
		}
	}
	return since
}

// Undid reports whether a copy of a bucket has windows that the bucket has last left by an undo. follows reports
// whether the copy has the windows of a spec, and isQuota whether those are a quota's.
func (v *View) Undid(bucket []byte, isQuota bool, follows func(limit.Spec) bool, now int64) bool {
	if current, _, _ := v.Schedule(bucket); follows(current) {
		return false
	}
	detours := slices.DeleteFunc(v.Detours(bucket, 0, now), func(d Detour) bool { return d.Moves() })
	// An undo has a detour of its own only if it has left the windows of a quota.
	left := slices.IndexFunc(detours, func(d Detour) bool { return follows(d.Spec) })
	return slices.ContainsFunc(detours, func(d Detour) bool {
		return d.UndoneBy != 0 && (!isQuota || left >= 0 && detours[left].Edit == d.UndoneBy)
	})
}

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
