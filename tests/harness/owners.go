package harness

import (
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/rlserver/rlserver/internal/testing/faultinject"
	"github.com/rlserver/rlserver/internal/testing/servertest"
	"github.com/rlserver/rlserver/state"
)

// span is the interval [from, to) in readings of Clock.
type span struct{ from, to int64 }

// Ownership is an interval in which a node could decide requests for a slot's keys, because it had
// both the slot and a valid lease.
type Ownership struct {
	span

	node    string
	version uint64
}

// Simulated returns the node and the interval of an Ownership in a simulated test, whose Clock is the time of day.
func (o Ownership) Simulated() (node string, from, to time.Time) {
	return o.node, time.Unix(0, o.from), time.Unix(0, o.to)
}

// RecordServed makes the node record when it serves each slot and when its lease is valid. The
// records go to folder, which comes from ServedFolder.
func (n *Node) RecordServed(folder string) *Node {
	n.Served = folder
	return n
}

// ServedFolder returns a folder in which the nodes of one cluster record when they serve each slot.
// At the end of the test, it checks that every slot was served, and never by two nodes at once.
func ServedFolder(t *testing.T) string {
	t.Helper()
	if runtime.GOOS != "linux" && servertest.Network(t) == nil {
		servertest.Missing(t, "Linux, for a clock that all nodes share")
	}
	folder := t.TempDir()
	t.Cleanup(func() { expectOneOwner(t, ReadServed(t, folder)) })
	return folder
}

// expectOneOwner checks that every slot was served, and never by two nodes at once.
func expectOneOwner(t *testing.T, slots [][]Ownership) {
	t.Helper()
	doubles, unserved := FindOverlaps(slots)
	for _, d := range doubles[:min(5, len(doubles))] {
		t.Error(d)
	}
	if len(doubles) > 0 {
		t.Errorf("slots had two owners %d times", len(doubles))
	}
	if unserved > 0 {
		t.Errorf("%d slots were never served: the records are incomplete", unserved)
	}
}

// FindOverlaps describes each interval in which a slot had two owners, and counts the
// slots that never had one.
func FindOverlaps(slots [][]Ownership) (doubles []string, unserved int) {
	for slot, all := range slots {
		if len(all) == 0 {
			unserved++
		}
		for i := range all {
			// The intervals are sorted by their start, so stop at the first that does not overlap
			// all[i].
			for k := i + 1; k < len(all) && all[k].from < all[i].to; k++ {
				if all[k].node != all[i].node {
					doubles = append(doubles, fmt.Sprintf("slot %d: %s serves it under version %d, and %s under version %d %s before that ends", slot,
						all[i].node, all[i].version, all[k].node, all[k].version, time.Duration(all[i].to-all[k].from)))
				}
			}
		}
	}
	return doubles, unserved
}

// recordExit appends a record to the served-slots file of an exited process, to mark its lease as
// ended now. Otherwise, if the node restarted and handed a slot over before the old lease expired,
// the dead process and the new owner would seem to serve the slot at once.
func recordExit(path string, now int64) error {
	info, err := os.Stat(path)
	if errors.Is(err, os.ErrNotExist) {
		return nil // the process exited before it could serve
	} else if err != nil {
		return err
	}
	file, err := os.OpenFile(path, os.O_APPEND|os.O_WRONLY, 0)
	if err != nil {
		return err
	}
	exit := faultinject.Record{At: now}
	// Cut off an incomplete last record, which remains if a kill interrupted its write.
	partial := info.Size() % int64(binary.Size(exit))
	return errors.Join(file.Truncate(info.Size()-partial), binary.Write(file, binary.LittleEndian, exit), file.Close())
}

// ReadServed reads the nodes' records in a ServedFolder. For each slot, it returns the intervals in
// which a node served the slot, sorted by their start.
func ReadServed(t *testing.T, folder string) [][]Ownership {
	t.Helper()
	files, err := filepath.Glob(filepath.Join(folder, "*"))
	if err != nil {
		t.Fatal(err)
	}
	slots := make([][]Ownership, state.Slots)
	for _, file := range files {
		text, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		node, _, _ := strings.Cut(filepath.Base(file), "_")
		for slot, spans := range servedBy(t, text) {
			for _, s := range spans {
				s.node = node
				slots[slot] = append(slots[slot], s)
			}
		}
	}
	for _, all := range slots {
		slices.SortFunc(all, func(a, b Ownership) int { return cmp.Compare(a.from, b.from) })
	}
	return slots
}

// servedBy decodes the records of one server process. For each slot, it returns the intervals in
// which the process had both the slot and a valid lease.
func servedBy(t *testing.T, text []byte) [][]Ownership {
	t.Helper()
	var leases []span
	slots := make([][]Ownership, state.Slots)
	size := binary.Size(faultinject.Record{})
	for ; len(text) >= size; text = text[size:] { // the last record may be incomplete
		var one faultinject.Record
		if _, err := binary.Decode(text, binary.LittleEndian, &one); err != nil {
			t.Fatal(err)
		}
		if one.Version == 0 {
			leases = leaseUntil(leases, one)
			continue
		}
		all := slots[one.Slot]
		if last := len(all) - 1; last >= 0 && all[last].to == math.MaxInt64 && (one.Serves || all[last].version == one.Version) {
			all[last].to = one.At
		}
		if one.Serves {
			all = append(all, Ownership{span: span{one.At, math.MaxInt64}, version: one.Version})
		}
		slots[one.Slot] = all
	}
	for slot, all := range slots {
		var leased []Ownership
		for _, s := range all {
			for _, l := range leases {
				if from, to := max(s.from, l.from), min(s.to, l.to); from < to {
					leased = append(leased, Ownership{span: span{from, to}, version: s.version})
				}
			}
		}
		slots[slot] = leased
	}
	return slots
}

// leaseUntil updates the intervals in which a process had a valid lease with one lease record. The
// record moves the end of the last interval, or starts a new one if that has ended.
func leaseUntil(all []span, one faultinject.Record) []span {
	last := len(all) - 1
	switch {
	case last >= 0 && one.At <= all[last].to: // the lease was extended, or ended early
		all[last].to = max(one.At, one.Until)
	case one.Until > one.At:
		all = append(all, span{one.At, one.Until})
	}
	return all
}

// ServedAfter returns how long a takeover took: from the failure of the node named gone, at the
// Clock reading since, until other nodes served all the given slots. If a slot is still not
// served, ok is false.
func ServedAfter(slots [][]Ownership, gone string, since int64, which []uint16) (longest time.Duration, ok bool) {
	for _, slot := range which {
		again := int64(-1)
		for _, s := range slots[slot] {
			if s.node != gone && s.to > since && (again < 0 || s.from < again) {
				again = max(s.from, since)
			}
		}
		if again < 0 {
			return 0, false
		}
		longest = max(longest, time.Duration(again-since))
	}
	return longest, true
}
