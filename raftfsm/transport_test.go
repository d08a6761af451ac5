package raftfsm

import (
	"errors"
	"testing"
	"time"

	"github.com/hashicorp/raft"
)

// fakeTransport records the AppendEntries calls that are not heartbeats. All calls fail while cut
// is set.
type fakeTransport struct {
	transport
	cut     bool
	entries chan uint64 // receives the PrevLogEntry of each recorded call
}

func (w *fakeTransport) AppendEntries(_ raft.ServerID, _ raft.ServerAddress, args *raft.AppendEntriesRequest, _ *raft.AppendEntriesResponse) error {
	if args.PrevLogEntry > 0 {
		w.entries <- args.PrevLogEntry
	}
	if w.cut {
		return errors.New("connection is cut")
	}
	return nil
}

// Entries for a follower are held back after a failed heartbeat, and sent as soon as a heartbeat
// succeeds.
func TestEntriesWaitForHeartbeats(t *testing.T) {
	w := &fakeTransport{entries: make(chan uint64, 10)}
	p := newPausingTransport(t.Context(), w, time.Now)
	send := func(before uint64) error {
		return p.AppendEntries("other", "", &raft.AppendEntriesRequest{Term: 1, PrevLogEntry: before}, &raft.AppendEntriesResponse{})
	}
	if err := errors.Join(send(0), send(1)); err != nil || <-w.entries != 1 {
		t.Fatalf("send to a responsive follower: %v", err)
	}
	w.cut = true
	if send(0) == nil {
		t.Fatal("a heartbeat succeeded on a cut connection")
	}
	sent := make(chan error)
	go func() { sent <- send(2) }()
	select {
	case err := <-sent:
		t.Fatalf("the send did not wait for a heartbeat: %v", err)
	case before := <-w.entries:
		t.Fatalf("entries after %d were sent to a silent node", before)
	case <-time.After(2 * leaderCheckInterval):
	}
	w.cut = false
	if err := send(0); err != nil {
		t.Fatal(err)
	}
	if err := <-sent; err != nil || <-w.entries != 2 {
		t.Errorf("send after the follower returned: %v", err)
	}
}
