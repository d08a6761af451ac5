package raftfsm

import (
	"bytes"
	"context"
	"io"
	"net"
	"path/filepath"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/rlserver/rlserver/internal/testing/servertest"
)

// mustReturn fails the test if f blocks. The peers and disks of these tests block until the test
// ends, so the result does not depend on the machine's speed.
func mustReturn(t *testing.T, what string, f func()) {
	t.Helper()
	var done atomic.Bool
	go func() {
		f()
		done.Store(true)
	}()
	eventually(t, what+" returns", done.Load)
}

// dialer is a Stream that dials with a function of the test.
type dialer struct {
	net.Listener
	dial func(context.Context) (net.Conn, error)
}

func (d dialer) Dial(ctx context.Context, _ string) (net.Conn, error) { return d.dial(ctx) }

func newDialer(t *testing.T, dial func(context.Context) (net.Conn, error)) dialer {
	t.Helper()
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	must(t, err)
	return dialer{ln, dial}
}

// noDeadline is a connection whose deadline never comes, like that of a very
// large Raft snapshot.
type noDeadline struct{ net.Conn }

func (noDeadline) SetDeadline(time.Time) error { return nil }

func TestCloseWithPausedFollower(t *testing.T) {
	for _, phase := range []string{"dial", "write", "read"} {
		t.Run(phase, func(t *testing.T) {
			t.Parallel()
			var paused atomic.Bool
			stream := newDialer(t, func(ctx context.Context) (net.Conn, error) {
				conn, peer := net.Pipe()
				context.AfterFunc(t.Context(), func() { _ = peer.Close() })
				paused.Store(true)
				switch phase {
				case "dial":
					<-ctx.Done()
					return nil, ctx.Err()
				case "read":
					go func() { _, _ = io.Copy(io.Discard, peer) }()
				}
				return noDeadline{conn}, nil
			})
			cfg := testConfig(t.TempDir(), "n1", make(chan error, 1))
			cfg.Stream = func(string) (Stream, error) { return stream, nil }
			cfg.Forward = newNetwork(t).forward(nil)
			n, err := Open(cfg)
			must(t, err)
			must(t, n.Found([]Server{{n.ID(), stream.Addr().String()}}))
			eventually(t, "a leader", n.Leading)
			must(t, n.Admit(t.Context(), nodeID(2), "paused"))
			eventually(t, "a call to the follower", paused.Load)
			mustReturn(t, "Close", func() { err = n.Close() })
			must(t, err)
		})
	}
}

// Close must return even if the leader stalls while sending a Raft snapshot. Raft reads the
// snapshot on its main goroutine, without a deadline.
func TestCloseWithPausedLeader(t *testing.T) {
	follower := newNetwork(t).start(t.TempDir(), "n1")
	stream := newDialer(t, func(context.Context) (net.Conn, error) { return net.Dial("tcp", follower.addr) })
	leader := raft.NewNetworkTransport(raftStream{stream, t.Context()}, 1, 0, io.Discard)
	defer leader.Close()
	rest, pause := io.Pipe()
	defer pause.Close()
	go func() {
		request := &raft.InstallSnapshotRequest{
			RPCHeader:       raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax},
			SnapshotVersion: 1, Term: 2, LastLogIndex: 9, LastLogTerm: 2, Size: 2 << 20,
			Configuration: raft.EncodeConfiguration(raft.Configuration{}),
		}
		half := io.MultiReader(bytes.NewReader(make([]byte, 1<<20)), rest)
		// Ignore the error: this Raft snapshot stalls on purpose and never arrives in full.
		_ = leader.InstallSnapshot("n1", "n1", request, &raft.InstallSnapshotResponse{}, half)
	}()
	eventually(t, "an unfinished Raft snapshot", func() bool {
		found, _ := filepath.Glob(filepath.Join(follower.dir, "raft", "snapshots", "*.tmp"))
		return len(found) > 0
	})
	mustReturn(t, "Close", follower.kill)
}

// Propose must return at its context's deadline even if Raft's main goroutine is blocked. Otherwise
// a drain, which starts with a proposal, could exceed its timeout.
func TestProposeKeepsDeadline(t *testing.T) {
	var block, blocked atomic.Bool
	cfg := testConfig(t.TempDir(), "n1", make(chan error, 1))
	cfg.Multiplier = 1000
	cfg.StoreDelay = func() {
		if block.Load() {
			blocked.Store(true)
			<-t.Context().Done()
		}
	}
	n, err := Open(cfg)
	must(t, err)
	t.Cleanup(func() { must(t, n.Close()) })
	eventually(t, "a cluster id", func() bool { return n.View().Cluster != "" })
	block.Store(true)
	n.raft.Barrier(0)
	eventually(t, "a blocked write", blocked.Load)
	ctx, cancel := context.WithTimeout(t.Context(), time.Millisecond)
	defer cancel()
	mustReturn(t, "Propose", func() { _, err = n.Propose(ctx, PolicyDelete{Name: "p"}) })
	if err == nil {
		t.Error("Propose succeeded")
	}
}

// unblockOn relies on a field that the library does not promise.
func TestAbandonedWaitEnds(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T) {
		n := newNetwork(t).bootstrap(1)[0]
		n.delayWrites(func() { <-time.After(time.Second) })
		future, abandoned := n.raft.Barrier(0), make(chan struct{})
		unblockOn(future, abandoned)
		close(abandoned)
		if future.Error() == nil {
			t.Error("the wait lasted until the entry was applied")
		}
	})
}
