package slotstore

import (
	"bytes"
	"fmt"
	"slices"
	"testing"

	"github.com/rlserver/rlserver/limit"
	"github.com/rlserver/rlserver/snapshot"
	"github.com/rlserver/rlserver/state"
)

// Sections are read unchanged and in order, whether or not they fit into a batch.
func TestReadChunk(t *testing.T) {
	now := int64(1e18)
	s := newTestStore(t, 1<<30, &now)
	var written []string
	var chunk []byte
	w := chunkWriter{now: s.now, size: chunkBytes, buf: new(bytes.Buffer), send: func(b []byte) error {
		chunk = slices.Clone(b)
		return nil
	}}
	format := func(section *snapshot.Slot) (text string) {
		for _, r := range section.Records {
			text += fmt.Sprintf(" %s %v %d", r.Key, r.Policy, r.Spec.Limit)
		}
		return fmt.Sprint(section.Slot, section.Sequence, text)
	}
	for i, size := range []int{1, 2, 16, 0, 17, 1, 40, 15, 1, 1, 3} {
		section := &snapshot.Slot{Slot: uint16(i * 1000), Version: 7, Sequence: uint64(i + 1)}
		for k := range size {
			section.Records = append(section.Records, state.Record{
				Key: fmt.Appendf(nil, "%d-%d", i, k), Policy: k%3 == 0,
				Spec:   limit.Spec{Limit: int64(k + 1), Window: 1e9, Burst: int64(k + 1)},
				Bucket: limit.Bucket{A: now},
			})
		}
		w.slot(section)
		written = append(written, format(section))
	}
	if w.end(); w.err != nil {
		t.Fatal(w.err)
	}
	var read []string
	if err := s.readChunk(chunk, now, func(section *snapshot.Slot) { read = append(read, format(section)) }); err != nil {
		t.Fatal(err)
	}
	if !slices.Equal(read, written) {
		t.Errorf("read\n%q, want\n%q", read, written)
	}
	read = nil
	if err := s.readChunk(chunk[:len(chunk)/2], now, func(section *snapshot.Slot) { read = append(read, format(section)) }); err == nil {
		t.Error("no error for a truncated chunk")
	}
	if !slices.Equal(read, written[:len(read)]) || len(read) == 0 {
		t.Errorf("read %q from a truncated chunk", read)
	}
}
