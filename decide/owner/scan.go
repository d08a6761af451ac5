package owner

import (
	"encoding/hex"
	"fmt"

	"github.com/rlserver/rlserver/limit"
	"github.com/rlserver/rlserver/policy"
	"github.com/rlserver/rlserver/state"
)

// Other forwarded requests wait behind a scan, so it ends after scanWork steps. A step is a slot, an
// examined entry, or scanStepBytes of the reply.
const (
	scanWork      = 1024
	scanStepBytes = 128
)

// Cursor is where a Scan continues. The zero value is the start.
type Cursor struct {
	Slot uint16 // MaxSlot+1 at the end
	// Each store orders a slot's buckets differently. So a position other than 0 is valid only on the
	// Node with this ID.
	pos, node uint64
}

// Done reports whether no slot is left.
func (at Cursor) Done() bool { return at.Slot > MaxSlot }

func (c *codec) cursor(at *Cursor) {
	number(c, &at.Slot, MaxSlot+1)
	c.unsigned(&at.pos)
	c.unsigned(&at.node)
}

// String returns the cursor for a client, or "" at the end.
func (at Cursor) String() string {
	var c codec
	if !at.Done() {
		c.cursor(&at)
	}
	return hex.EncodeToString(c.out)
}

// ParseCursor reads the result of String. It takes "" for the start.
func ParseCursor(text string) (at Cursor, ok bool) {
	if text == "" {
		return at, true
	}
	raw, err := hex.DecodeString(text)
	ok = err == nil && decode(raw, func(c *codec) { c.cursor(&at) }, 0) == nil
	return at, ok && !at.Done()
}

// slotWalk is state.Store.ScanPolicies or ScanPrevious.
type slotWalk func(*state.Store, uint16, uint64, []byte, int64, func([]byte, limit.Spec)) (uint64, bool, int)

// scan continues through the following slots while this node serves them. It stops
// within a slot only if that slot alone is too much work, so that most slots can move between two calls.
//
// It does not go on from slots with a copy into one without. The asker must find that slot's owner itself, so
// it cannot read the slot without knowing of its takeover.
func (s *Store) scan(o *Scan, walk slotWalk, now int64) error {
	if err := s.Loaded(); err != nil {
		return err
	}
	if o.From.pos != 0 && o.From.node != s.ID {
		return fmt.Errorf("slot %d moved, or its owner restarted, while it was being listed", o.From.Slot)
	}
	o.Next = o.From
	keys := make([]byte, 0, scanWork*scanStepBytes/4)
	lackedCopy := s.LacksCopy(o.From.Slot)
	for work := 0; ; {
		work += s.scanSlot(o, walk, &keys, now)
		if work >= scanWork || o.Next.Done() || !s.UseSlot(o.Next.Slot) {
			return nil
		}
		if !lackedCopy && s.LacksCopy(o.Next.Slot) {
			return nil
		}
	}
}

// scanSlot appends buckets of the slot of o.Next, and moves that cursor past them. It stores their keys in *keys.
func (s *Store) scanSlot(o *Scan, walk slotWalk, keys *[]byte, now int64) (steps int) {
	slot, pos := o.Next.Slot, o.Next.pos
	add := func(key []byte, spec limit.Spec) {
		*keys = append(*keys, key...)
		end := len(*keys)
		o.Buckets = append(o.Buckets, policy.Ask{Slot: slot, Key: (*keys)[end-len(key) : end : end], Spec: spec})
		steps += len(key) / scanStepBytes
	}
	for steps < scanWork {
		next, more, examined := walk(s.All, slot, pos, o.Prefix, now, add)
		steps += examined
		s.Background.Check()
		if !more {
			o.Next = Cursor{Slot: slot + 1}
			return steps + 1
		}
		pos = next
	}
	o.Next = Cursor{Slot: slot, pos: pos, node: s.ID}
	return steps
}
