package decide

import (
	"encoding/binary"
	"fmt"

	"github.com/rlserver/rlserver/internal/account"
	"github.com/rlserver/rlserver/internal/base/wire"
	"github.com/rlserver/rlserver/limit"
	"github.com/rlserver/rlserver/policy"
	"github.com/rlserver/rlserver/state"
)

// This file has opScan, with which an owner lists the buckets whose keys have a prefix.

// PolicyScanner lists the buckets of policies, and reads their previous windows; see state.Store.
type PolicyScanner interface {
	ScanPolicies(
		slot uint16, pos uint64, prefix []byte, now int64, visit func(key []byte, spec limit.Spec),
	) (next uint64, more bool, examined int)
	ScanPrevious(
		slot uint16, pos uint64, prefix []byte, now int64, visit func(key []byte, spec limit.Spec),
	) (next uint64, more bool, examined int)
	Previous(slot uint16, key []byte, now int64) state.Window
	Bill(slot uint16, key []byte, now int64) account.Bill
}

// Other forwarded requests wait behind a scan, so it ends after scanWork steps. A step is a slot, an
// examined entry, or scanStepBytes of the reply.
const (
	scanWork      = 1024
	scanStepBytes = 128
)

// scanCursor is where a scan continues. The zero value is the start.
type scanCursor struct {
	slot uint16 // MaxSlot+1 at the end
	// Each store orders a slot's buckets differently. So a position other than 0 is valid only in the
	// Engine with this id.
	pos, engine uint64
}

func (c scanCursor) done() bool { return c.slot > MaxSlot }

func (c scanCursor) append(b []byte) []byte {
	b = binary.AppendUvarint(b, uint64(c.slot))
	return binary.AppendUvarint(binary.AppendUvarint(b, c.pos), c.engine)
}

func readCursor(r *wire.Reader) scanCursor {
	return scanCursor{slot: uint16(r.AtMost(MaxSlot + 1)), pos: r.Uvarint(), engine: r.Uvarint()}
}

func scanRequest(op byte, from scanCursor, prefix string) []byte {
	return wire.AppendBytes(from.append([]byte{op}), prefix)
}

// scan executes a scan. It continues through the following slots while this node serves them. It stops
// within a slot only if that slot alone is too much work, so that most slots can move between two calls.
//
// It does not go on from slots with a copy into one without. The asker must find that slot's owner itself, so
// it cannot read the slot without knowing of its takeover.
func (f *ForwardedCall) scan(b []byte, op byte, body []byte) ([]byte, error) {
	r := wire.NewReader(body)
	at, prefix := readCursor(&r), r.Bytes()
	if endOfMessage(&r) != nil || at.done() || f.e.cfg.Scanner == nil {
		return b, ErrMalformed
	}
	if err := f.e.Loaded(); err != nil {
		return b, err
	}
	if err := f.UseSlot(at.slot); err != nil {
		return b, err
	}
	if at.pos != 0 && at.engine != f.e.id {
		return b, fmt.Errorf("slot %d moved, or its owner restarted, while it was being listed", at.slot)
	}
	buckets := make([]byte, 0, scanWork*scanStepBytes/2)
	lackedCopy := f.e.slotLacksCopy(at.slot)
	for work := 0; ; {
		steps := f.scanSlot(op, &at, prefix, &buckets)
		work += steps
		if work >= scanWork || at.done() || f.UseSlot(at.slot) != nil || !lackedCopy && f.e.slotLacksCopy(at.slot) {
			return append(at.append(b), buckets...), nil
		}
	}
}

// scanSlot appends buckets of the cursor's slot to *b, and moves the cursor past them.
func (f *ForwardedCall) scanSlot(op byte, at *scanCursor, prefix []byte, b *[]byte) (steps int) {
	slot, pos := at.slot, at.pos
	add := func(key []byte, spec limit.Spec) {
		*b = binary.AppendUvarint(*b, uint64(slot))
		*b = appendSpec(wire.AppendBytes(*b, key), &policy.Ask{Spec: spec})
		steps += len(key) / scanStepBytes
	}
	scan := f.e.cfg.Scanner.ScanPolicies
	if op == opScanPrevious {
		scan = f.e.cfg.Scanner.ScanPrevious
	}
	for steps < scanWork {
		next, more, examined := scan(slot, pos, prefix, f.now, add)
		steps += examined
		f.background.Check()
		if !more {
			*at = scanCursor{slot: slot + 1}
			return steps + 1
		}
		pos = next
	}
	*at = scanCursor{slot: slot, pos: pos, engine: f.e.id}
	return steps
}

// readScanned decodes the reply to opScan, and appends its buckets to all. Their keys point into reply.
func readScanned(reply []byte, all []policy.Ask) (_ []policy.Ask, next scanCursor, err error) {
	r := wire.NewReader(reply)
	next = readCursor(&r)
	for r.Len() > 0 && r.Err() == nil {
		bucket := policy.Ask{Slot: uint16(r.AtMost(MaxSlot)), Key: r.Bytes()}
		readSpec(&r, &bucket)
		all = append(all, bucket)
	}
	return all, next, endOfMessage(&r)
}
