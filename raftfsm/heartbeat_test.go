package raftfsm

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/rlserver/rlserver/internal/testing/servertest"
)

// beatingTransport keeps the handler of heartbeats.
type beatingTransport struct {
	transport
	handle func(raft.RPC)
}

func (b *beatingTransport) SetHeartbeatHandler(handle func(raft.RPC)) { b.handle = handle }

func TestOnlyTheMainLoopRaisesTheTerm(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		inner, beside := &beatingTransport{}, make(chan raft.RPC)
		trans := newPausingTransport(t.Context(), inner, time.Now)
		trans.raft.Store(&raft.Raft{}) // in term 0
		trans.SetHeartbeatHandler(func(rpc raft.RPC) { beside <- rpc })
		for term := range uint64(2) {
			go inner.handle(raft.RPC{Command: &raft.AppendEntriesRequest{Term: term}})
			inLoop := false
			select {
			case <-beside:
			case <-trans.Consumer():
				inLoop = true
			}
			if inLoop != (term > 0) {
				t.Errorf("the main loop got the heartbeat of term %d: %t", term, inLoop)
			}
		}
	})
}

// A delayed heartbeat of the failed leader reaches a candidate while that writes its next term.
func TestTermNeverFalls(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T) {
		const writeTime = 100 * time.Millisecond
		leader, others := awaitLeader(t, newNetwork(t).bootstrap(3))
		beat := &raft.AppendEntriesRequest{
			RPCHeader: raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax, ID: []byte(leader.ID()), Addr: []byte(leader.addr)},
			Term:      leader.Term(),
		}
		synctest.Wait()
		leader.kill()
		candidates := make(chan int, 1)
		for i, tn := range others {
			tn.delayWrites(func() {
				if tn.raft.State() == raft.Candidate && len(candidates) == 0 {
					candidates <- i
				}
				<-time.After(writeTime)
			})
		}
		i := <-candidates
		candidate, sender := others[i], others[1-i]
		<-time.After(writeTime / 2)
		go func() {
			_ = sender.trans.transport.AppendEntries(raft.ServerID(candidate.ID()), "", beat, &raft.AppendEntriesResponse{})
		}()
		highest := beat.Term
		for range 20 {
			<-time.After(writeTime / 5)
			if term := candidate.Term(); term < highest {
				t.Fatalf("the term fell from %d to %d", highest, term)
			}
			highest = candidate.Term()
		}
		for _, tn := range others {
			tn.delayWrites(func() {})
		}
		awaitLeader(t, others)
	})
}

// A follower may become a candidate just after a heartbeat has been let past the main loop.
func TestCandidateWaitsForHeartbeats(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T) {
		leader, others := awaitLeader(t, newNetwork(t).bootstrap(3))
		follower, term := others[0], leader.Term()
		entered, release := make(chan struct{}, 1), make(chan struct{})
		follower.trans.SetHeartbeatHandler(func(rpc raft.RPC) {
			if len(entered) == 0 {
				entered <- struct{}{}
			}
			<-release
			rpc.Respond(&raft.AppendEntriesResponse{Term: term, Success: true}, nil)
		})
		<-entered
		follower.runForElection()
		synctest.Wait()
		if follower.Term() != term {
			t.Error("the term rose while a heartbeat was being handled")
		}
		close(release)
		eventually(t, "the next term", func() bool { return follower.Term() > term })
	})
}

// In an idle cluster, only the answers to heartbeats tell the leader that a follower has a higher term.
func TestLeaderLearnsOfAHigherTerm(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T) {
		all := newNetwork(t).bootstrap(3)
		leader, others := awaitLeader(t, all)
		follower, term := others[0], leader.Term()
		<-time.After(time.Second) // the cluster becomes idle
		closed := servertest.ListenOn(t, "127.0.0.1:0")
		must(t, closed.Close())
		for _, tn := range all {
			follower.Heard(tn.ID(), closed.Addr().String()) // its vote requests get lost
		}
		follower.runForElection()
		<-time.After(electionTimeout / 2)
		if leader.Leading() && leader.Term() == term {
			t.Errorf("the leader goes on in term %d, although a follower is in term %d", term, follower.Term())
		}
		for _, tn := range all {
			follower.Heard(tn.ID(), tn.addr)
		}
		eventually(t, "the follower to know a leader", func() bool { return follower.Leader() != "" })
		follower.mustSet("p", 1)
	})
}

// stallingTransport stalls Raft where it has accepted a heartbeat, and has yet to note the sender as its leader.
type stallingTransport struct {
	*beatingTransport
	resume chan struct{}
}

func (s stallingTransport) DecodePeer(addr []byte) raft.ServerAddress {
	<-s.resume
	return raft.ServerAddress(addr)
}

// The leader's last heartbeat is still being handled when its successor starts the election.
func TestCandidateNamesNoLeader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, memory := raft.NewInmemTransport("x")
		inner := stallingTransport{&beatingTransport{transport: memory}, make(chan struct{})}
		trans := newPausingTransport(t.Context(), inner, time.Now)
		go trans.receive()
		n := &Node{raft: startWithLog(t, trans, []string{"a b x"}, 0).Raft}
		header := raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax, ID: []byte("a"), Addr: []byte("a")}
		go inner.handle(raft.RPC{Command: &raft.AppendEntriesRequest{RPCHeader: header, Term: 1}, RespChan: make(chan raft.RPCResponse, 1)})
		synctest.Wait()
		trans.startElection(header)
		synctest.Wait()
		close(inner.resume)
		synctest.Wait()
		if _, id := n.raft.LeaderWithID(); id != "a" || n.raft.State() != raft.Candidate {
			t.Fatalf("Raft is a %s with the leader %q: is the workaround still needed?", n.raft.State(), id)
		}
		if leader := n.Leader(); leader != "" {
			t.Errorf("the candidate names the leader %q", leader)
		}
	})
}
