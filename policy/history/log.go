// Package history describes the changes that operators have made, and how to reverse them.
// This package is not part of the API, and may change in any release.
package history

import (
	"cmp"
	"fmt"
	"iter"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/rlserver/rlserver/internal/base/yield"
	"github.com/rlserver/rlserver/policy"
)

const (
	batchTime   = int64(time.Hour) // how long after its first write a batch can grow
	sampleBytes = 16 << 10         // of the edits that remain of a change that is too large
)

// Counts has a number for each Kind.
type Counts [kindCount]int

// Change is one action of a user.
type Change struct {
	ID uint64 // counts from 1
	Origin
	parts []*part
	log   *Log // that has it
}

// Edits iterates over the edits that are kept. A batch may have several for one key, in their order.
func (c Change) Edits() iter.Seq[Edit] {
	return func(yield func(Edit) bool) {
		for _, p := range c.parts {
			for _, e := range p.edits {
				if !yield(e) {
					return
				}
			}
		}
	}
}

// Omitted counts the edits that are not kept.
func (c Change) Omitted() (sum Counts) {
	for _, p := range c.parts {
		sum.add(p.omitted, nil)
	}
	return sum
}

func (c *Counts) add(other Counts, edits []Edit) {
	for kind, n := range other {
		c[kind] += n
	}
	for _, e := range edits {
		c[e.Kind]++
	}
}

// part holds the edits of one change in one class. It is immutable once a Log has it.
type part struct {
	id      uint64
	class   class
	origin  Origin
	edits   []Edit
	omitted Counts
	bytes   int // of edits
}

func (p *part) size() int {
	const header = 176
	return header + len(p.origin.User) + len(p.origin.Action) + len(p.origin.Batch) + p.bytes
}

// extend appends edits. If p becomes too large, it keeps only its first ones.
func (p *part) extend(edits []Edit) {
	if p.omitted != (Counts{}) {
		p.omitted.add(Counts{}, edits)
		return
	}
	if need := len(p.edits) + len(edits); need > cap(p.edits) {
		p.edits = appendInSteps(make([]Edit, 0, len(p.edits)+need), p.edits)
	}
	p.edits = appendInSteps(p.edits, edits)
	p.bytes += sizeOf(edits)
	if p.bytes > p.class.bounds().bytesOfOne {
		p.shorten(sampleBytes)
	}
}

// appendInSteps appends as background work, because the edits of an import take megabytes.
func appendInSteps(to, edits []Edit) []Edit {
	var slice yield.Slice
	for step := range slices.Chunk(edits, 64) {
		slice.Check()
		to = append(to, step...)
	}
	return to
}

// shorten omits the edits beyond a number of bytes.
func (p *part) shorten(bytes int) {
	kept := len(p.edits)
	for p.bytes > max(bytes, 0) {
		kept--
		p.bytes -= p.edits[kept].size()
	}
	p.omitted.add(Counts{}, p.edits[kept:])
	p.edits = append([]Edit(nil), p.edits[:kept]...)
}

func sizeOf(edits []Edit) (bytes int) {
	for _, e := range edits {
		bytes += e.size()
	}
	return bytes
}

// Log holds the latest changes. The zero value is empty. A copy does not see later additions, and can be read
// while they are made; but only one of the two may be added to.
type Log struct {
	last  uint64              // the highest ID
	parts [classCount][]*part // sorted by ID, and copied on write
	bytes [classCount]int

	Revoked policy.RevokedKeys // it outlasts the changes
}

// Add stores the result of Compare as a new change, or as more of its batch. It returns the change's ID, or 0 if
// there are no edits.
func (l *Log) Add(origin Origin, edits []Edit) (id uint64) {
	if len(edits) == 0 {
		return 0
	}
	id, origin = l.begin(origin)
	l.noteRevoked(id, origin, edits)
	var byClass [classCount][]Edit
	var slice yield.Slice
	for i, e := range edits {
		slice.Check()
		c := e.class()
		byClass[c] = append(slices.Grow(byClass[c], len(edits)-i), e)
	}
	// The lists of a policy file stay as long as its other policies.
	if len(byClass[settings]) > 0 || l.part(settings, id) != nil {
		byClass[settings] = append(byClass[settings], byClass[lists]...)
		byClass[lists] = nil
	}
	for c := range classCount {
		if len(byClass[c]) > 0 {
			p := *cmp.Or(l.part(c, id), &part{id: id, class: c, origin: origin})
			p.extend(byClass[c])
			l.put(&p)
		}
	}
	return id
}

// begin returns the ID and the origin of the change to which a write belongs.
func (l *Log) begin(o Origin) (uint64, Origin) {
	if o.Batch != "" {
		for _, parts := range l.parts[:quotaResets] {
			for _, p := range slices.Backward(parts) {
				if p.origin.Batch == o.Batch && p.origin.User == o.User && o.Time-p.origin.Time < batchTime {
					return p.id, p.origin
				}
			}
		}
	}
	l.last++
	return l.last, o
}

func search(parts []*part, id uint64) (i int, found bool) {
	return slices.BinarySearchFunc(parts, id, func(p *part, id uint64) int { return cmp.Compare(p.id, id) })
}

func (l *Log) part(c class, id uint64) *part {
	if i, found := search(l.parts[c], id); found {
		return l.parts[c][i]
	}
	return nil
}

// put adds or replaces p, and then drops the oldest other parts of its class that exceed the bounds.
func (l *Log) put(p *part) {
	parts, bytes := l.parts[p.class], l.bytes[p.class]+p.size()
	i, found := search(parts, p.id)
	later := parts[i:]
	if found {
		bytes -= later[0].size()
		later = later[1:]
	}
	parts = slices.Concat(parts[:i], []*part{p}, later)
	for most := p.class.bounds(); len(parts) > most.changes || bytes > most.bytes && len(parts) > 1; {
		if parts[0] == p {
			parts[0], parts[1] = parts[1], p
		}
		bytes -= parts[0].size()
		l.noteLoss(parts[0])
		parts[0] = nil
		parts = parts[1:]
	}
	l.parts[p.class], l.bytes[p.class] = parts, bytes
}

// noteLoss counts a dropped part in another part of its change, so that the rest does not pass for the whole.
func (l *Log) noteLoss(dropped *part) {
	for c := range classCount {
		if other := l.part(c, dropped.id); other != nil && c != dropped.class {
			rest := *other
			rest.omitted.add(dropped.omitted, dropped.edits)
			l.put(&rest)
			return
		}
	}
}

// Get returns the change with an ID.
func (l *Log) Get(id uint64) (_ Change, ok bool) {
	change := Change{ID: id, log: l}
	for c := range classCount {
		if p := l.part(c, id); p != nil {
			change.Origin = p.origin
			change.parts = append(change.parts, p)
		}
	}
	return change, change.parts != nil
}

// Before iterates over the changes with an ID below id, the latest first.
func (l *Log) Before(id uint64) iter.Seq[Change] {
	return func(yield func(Change) bool) {
		change, ok := l.previous(id)
		for ok && yield(change) {
			change, ok = l.previous(change.ID)
		}
	}
}

// later iterates over the changes after c, the latest first.
func (c Change) later() iter.Seq[Change] {
	return func(yield func(Change) bool) {
		for later := range c.log.Before(math.MaxUint64) {
			if later.ID <= c.ID || !yield(later) {
				return
			}
		}
	}
}

func (l *Log) previous(id uint64) (_ Change, ok bool) {
	var highest uint64
	for _, parts := range l.parts {
		if i, _ := search(parts, id); i > 0 {
			highest = max(highest, parts[i-1].id)
		}
	}
	return l.Get(highest)
}

// class is a group of changes with bounds of its own, so that frequent changes do not push out rare ones. The
// numbers are stored on disk.
type class uint8

const (
	lists    class = iota // blocks, temporary policies, and new values in a list of clients or attributes
	settings              // other policies, and domains
	clients               // records and grants
	quotaResets
	otherResets
	classCount
)

// bounds limits a class. One change cannot take all of its bytes.
type bounds struct{ changes, bytes, bytesOfOne int }

func (c class) bounds() bounds {
	return [...]bounds{
		lists:       {2000, 12 << 20, 8 << 20},
		settings:    {2000, 12 << 20, 8 << 20},
		clients:     {10_000, 48 << 20, 32 << 20},
		quotaResets: {2000, 2 << 20, 1 << 20},
		otherResets: {1000, 2 << 20, 1 << 20},
	}[c]
}

func (e Edit) class() class {
	if e.Kind == Record || e.Kind == Grant {
		return clients
	}
	before, after := e.Values()
	passing := func(v Value) bool { return v == nil || v.blocks() || v.expires() != 0 }
	noList := func(word string) bool {
		was, is := len(before.field(word).Texts), len(after.field(word).Texts)
		return word != clientWord && !strings.HasPrefix(word, attrPrefix) || min(was, is) == 0 ||
			max(was, is) == 1 && !before.isPacked() && !after.isPacked()
	}
	words := slices.DeleteFunc(differingWords(before, after), func(word string) bool { return word == packedWord })
	if passing(before) && passing(after) || len(words) > 0 && !slices.ContainsFunc(words, noList) {
		return lists
	}
	return settings
}

// forgottenMark ends the action of a change whose edits were removed. It is stored on disk.
const forgottenMark = " (forgotten)"

// Forget removes the edits of a change with their names and values, and reports whether there is such a change.
// Its origin and the number of its edits stay.
func (l *Log) Forget(id uint64) (found bool) {
	for c := range classCount {
		if p := l.part(c, id); p != nil {
			rest := *p
			rest.shorten(0)
			rest.origin.Action = strings.TrimSuffix(p.origin.Action, forgottenMark) + forgottenMark
			rest.origin.Batch = "" // so that no later write joins it
			l.put(&rest)
			found = true
		}
	}
	return found
}

// LargeChange is the size in bytes above which a change travels through the Raft log in pieces and has more time.
// A program that sends such a change must wait longer for the answer.
const LargeChange = 256 << 10

// Entrance is the way by which a change reached the server.
type Entrance string

// The entrances.
const (
	RESP     Entrance = "resp"
	HTTP     Entrance = "http" // the admin server, which also serves the subcommands and the status page
	Embedded Entrance = "embedded"
)

// Origin says who made a change, when and how.
type Origin struct {
	Time     int64 // Unix nanoseconds
	User     string
	Entrance Entrance
	Action   string // such as "set policy" or "block"
	// Writes of one user with the same Batch, unless it is empty, are one change, such as the parts of an import.
	Batch string
}

// undoAction is the Action of an undo. It is stored on disk.
const undoAction = "undo %d"

// AsUndoOf returns o as the origin of the undo of a change, which joins no batch.
func (o Origin) AsUndoOf(id uint64) Origin {
	o.Action = fmt.Sprintf(undoAction, id)
	o.Batch = ""
	return o
}

// Undoes returns the ID of the change that o has undone, or 0.
func (o Origin) Undoes() (id uint64) {
	_, _ = fmt.Sscanf(o.Action, undoAction, &id) // it fails for any other action
	return id
}

// Erased is a bucket that a reset has refilled.
type Erased struct {
	Policy string // empty for a key of RL.ALLOW
	Bucket string // as it is shown, so without an API key
	Client string // what a key pattern must match; empty if the bucket has no client
	Units  int64  // the used units; -1 if they are not known
	// Partial says that a failed node might have brought more units back.
	Partial bool
}
