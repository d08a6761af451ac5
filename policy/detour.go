package policy

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"slices"

	"github.com/rlserver/rlserver/internal/base/calendar"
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
