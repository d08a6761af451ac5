package commands_test

import (
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/rlserver/rlserver/resp"
	"github.com/rlserver/rlserver/state"
	"github.com/rlserver/rlserver/tests/memcluster"
)

// A session that waits for a cluster write delays its later commands, and unlocks the slots of its
// transaction. It resumes when any goroutine completes the write.
func TestWritesWait(t *testing.T) {
	w := newTestNode(t)
	w.cluster.slow = true
	s := w.session
	s.Received(copy(s.Buffer(), "MULTI\r\nRL.ALLOW k 9 1m\r\nRL.NODE.DRAIN node-2\r\nRL.ALLOW k 9 1m\r\nEXEC\r\nPING\r\n"))
	if status := s.Process(w.now); status != resp.StatusWait {
		t.Fatalf("status %d", status)
	}
	// Lock the key's slot. The test hangs here if the waiting transaction has not unlocked it.
	w.store.Hold([]uint16{state.Slot([]byte("k"))}).Release()
	woken := make(chan struct{})
	s.Start(func() { close(woken) })
	if len(w.cluster.changes) > 0 {
		t.Fatalf("answered already: %q", w.cluster.changes)
	}
	if out, _ := memcluster.Exchange(w.connect(2), []byte("RL.ALLOW k 9 1m\r\n"), w.now); memcluster.Show(t, out) != "[1 9 7 0 13334]\n" {
		t.Errorf("another connection got %q", out)
	}
	go w.cluster.pending[0]()
	<-woken
	if status := s.Process(w.now); status != resp.StatusFlush && status != resp.StatusRead {
		t.Fatalf("status %d", status)
	}
	for s.Process(w.now) == resp.StatusFlush {
	}
	want := "OK\nQUEUED\nQUEUED\nQUEUED\n[[1 9 8 0 6667] OK [1 9 6 0 20000]]\nPONG\n"
	if diff := cmp.Diff(want, memcluster.Show(t, s.Output())); diff != "" {
		t.Error(diff)
	}
	if diff := cmp.Diff([]string{"3 node-2"}, w.cluster.changes); diff != "" {
		t.Error(diff)
	}
}

func TestNodeNameIsChecked(t *testing.T) {
	w := newTestNode(t)
	for _, line := range []string{`RL.NODE.DRAIN ""`, `RL.SLOT.MOVE 0 1 ""`} {
		if got := w.show(t, line); got != "(error) ERR name must be 1 to 512 bytes, got 0\n" {
			t.Errorf("%s: %s", line, got)
		}
	}
}
