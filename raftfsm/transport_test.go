package raftfsm

import (
	"errors"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/rlserver/rlserver/internal/base/background"
	"github.com/rlserver/rlserver/internal/testing/servertest"
)

// fakeTransport records the AppendEntries calls that are not heartbeats. All calls fail while cut
// is set.
type fakeTransport struct {
	transport
	cut     bool
	entries chan uint64 // receives the PrevLogEntry of each recorded call
}

func (w *fakeTransport) AppendEntries(_ raft.ServerID, _ raft.ServerAddress, args *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) error {
	if args.PrevLogEntry > 0 {
		w.entries <- args.PrevLogEntry
	}
	if w.cut {
		return errors.New("connection is cut")
	}
	resp.Success = true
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

// A call that repeats what the follower knows waits until there is a new entry, or the follower may have restarted.
func TestRepeatedCommitWaitsForNews(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := &fakeTransport{entries: make(chan uint64, 10)}
		p := newPausingTransport(t.Context(), w, time.Now)
		call := func(args raft.AppendEntriesRequest) {
			go func() { _ = p.AppendEntries("other", "", &args, &raft.AppendEntriesResponse{}) }()
			synctest.Wait()
		}
		commit := func(term, index uint64) {
			call(raft.AppendEntriesRequest{Term: term, PrevLogEntry: index, LeaderCommitIndex: index})
		}
		expectSent := func(want int, when string) {
			t.Helper()
			synctest.Wait()
			if len(w.entries) != want {
				t.Fatalf("%s: %d calls were sent, want %d", when, len(w.entries), want)
			}
		}
		p.appending(5)
		commit(1, 5)
		commit(1, 5)
		expectSent(1, "after a repetition")
		p.appending(6)
		expectSent(2, "after a new entry")
		commit(1, 5)
		expectSent(3, "while that entry is not committed")
		commit(1, 6)
		commit(2, 6)
		commit(2, 6)
		expectSent(5, "after a commit, a new term and a repetition")
		for _, w.cut = range []bool{true, false} {
			call(raft.AppendEntriesRequest{Term: 2})
		}
		expectSent(6, "after a failed heartbeat")
	})
}

func TestNoPipelining(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T) {
		n := newNetwork(t).start(t.TempDir(), "n1")
		if _, err := n.trans.AppendEntriesPipeline("other", ""); !errors.Is(err, raft.ErrPipelineReplicationNotSupported) {
			t.Errorf("a request for a pipeline: %v", err)
		}
	})
}

func TestOnlyIdleHeartbeatsWait(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newPausingTransport(t.Context(), &fakeTransport{}, time.Now)
		p.idleBeat = IdleBeat
		// beat sends a heartbeat after a pause, and returns how long that has waited.
		beat := func(pause time.Duration) time.Duration {
			<-time.After(pause)
			begun := time.Now()
			must(t, p.AppendEntries("other", "", &raft.AppendEntriesRequest{Term: 1}, &raft.AppendEntriesResponse{}))
			return time.Since(begun)
		}
		const usual, slowLink = 50 * time.Millisecond, IdleBeat + 20*time.Millisecond
		first := beat(background.UntilTick(IdleBeat))
		idle, late := beat(usual), beat(slowLink)
		time.AfterFunc(usual+time.Millisecond, p.announce)
		interrupted, busy := beat(usual), beat(usual)
		got := []time.Duration{first, idle, late, interrupted, busy}
		if want := []time.Duration{0, IdleBeat - usual, 0, time.Millisecond, 0}; !slices.Equal(got, want) {
			t.Errorf("the heartbeats wait %v, want %v", got, want)
		}
	})
}
