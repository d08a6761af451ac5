package raftfsm

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/hashicorp/raft"
)

// Consumer implements raft.Transport. It returns the requests that receive has passed on.
func (t *pausingTransport) Consumer() <-chan raft.RPC { return t.received }

// receive passes the requests of other nodes to Raft until this node closes.
func (t *pausingTransport) receive() {
	for {
		select {
		case rpc := <-t.transport.Consumer():
			rpc.Command = limitCommit(t.admitCandidate(rpc.Command))
			if _, ok := rpc.Command.(*raft.RequestPreVoteRequest); ok {
				t.answerPreVote(rpc)
			} else {
				t.deliver(rpc)
			}
		case <-t.ctx.Done():
			return
		}
	}
}

// limitCommit lowers the leader's commit index to the last entry that the request has or follows. It returns
// other requests unchanged.
//
// hashicorp/raft lowers it only to the end of this node's Raft log. If a request ends at entry 8 and commits 9,
// this node would apply its own entry 9, which may be the uncommitted entry of a deposed leader.
func limitCommit(request any) any {
	original, ok := request.(*raft.AppendEntriesRequest)
	if !ok {
		return request
	}
	limited := *original
	limited.LeaderCommitIndex = min(original.LeaderCommitIndex, original.PrevLogEntry+uint64(len(original.Entries)))
	return &limited
}

// deliver passes a request to Raft, unless this node closes first.
func (t *pausingTransport) deliver(rpc raft.RPC) {
	select {
	case t.received <- rpc:
	case <-t.ctx.Done():
	}
}

// answerPreVote lets Raft answer a pre-vote request. If this node refuses the candidate and may block
// the election that way, it runs for election itself.
//
// hashicorp/raft never lets a non-voter run. But if the leader fails when only this node has the entry
// that demotes it, the others still need its vote, and it refuses them for their shorter Raft logs. A
// non-voter may run (Ongaro's dissertation, section 4.2.2): the library does not count its own vote, and
// makes it step down when it has committed the demotion.
func (t *pausingTransport) answerPreVote(rpc raft.RPC) {
	answers := make(chan raft.RPCResponse, 1)
	t.deliver(raft.RPC{Command: rpc.Command, RespChan: answers})
	select {
	case answer := <-answers:
		vote, ok := answer.Response.(*raft.RequestPreVoteResponse)
		blocks := ok && !vote.Granted && t.mayBlockElection(raft.ServerID(vote.ID))
		rpc.Respond(answer.Response, answer.Error)
		if blocks {
			t.startElection(vote.RPCHeader)
		}
	case <-t.ctx.Done():
	}
}

// adjustElectionTimeout lets a candidate wait as long as a call may take, once an election has begun and until there is
// a leader. Raft reads the timeout when an attempt begins, so the first attempt keeps the short one. ledTerm is the
// last term in which this node knew a leader; the result is its new value.
//
// A vote takes three writes. With syncs of 0.3 s, that is 1.8 s, and every vote would arrive after its election.
func (n *Node) adjustElectionTimeout(ledTerm uint64) uint64 {
	c, term := n.raft.ReloadableConfig(), n.Term()
	if n.Leader() != "" {
		ledTerm = term
	}
	want := c.HeartbeatTimeout
	if term > ledTerm {
		want = n.scaled(rpcTimeout)
	}
	if c.ElectionTimeout != want {
		c.ElectionTimeout = want
		if err := n.raft.ReloadConfig(c); err != nil {
			n.cfg.Log.Warn("cannot change the Raft election timeout", "err", err)
		}
	}
	return ledTerm
}

// mayBlockElection reports whether this node is a non-voter that knows no leader, and has entries that
// may not have reached any voter.
func (t *pausingTransport) mayBlockElection(self raft.ServerID) bool {
	r := t.raft.Load()
	if r == nil || r.State() != raft.Follower || hasVote(r, self) {
		return false
	}
	_, leader := r.LeaderWithID()
	return leader == "" && r.CommitIndex() < r.LastIndex()
}

// startElection makes this node a candidate, with the request that a leader sends to its successor.
func (t *pausingTransport) startElection(header raft.RPCHeader) {
	ignored := make(chan raft.RPCResponse, 1)
	t.deliver(raft.RPC{Command: &raft.TimeoutNowRequest{RPCHeader: header}, RespChan: ignored})
}

// hasVote reports whether id is a voter in the latest configuration of r, which may not be committed.
func hasVote(r *raft.Raft, id raft.ServerID) bool {
	return slices.ContainsFunc(r.GetConfiguration().Configuration().Servers, func(s raft.Server) bool {
		return s.ID == id && s.Suffrage == raft.Voter
	})
}

// admitCandidate makes Raft consider a vote request even if the candidate is not a voter in this
// node's configuration. It returns other requests unchanged.
//
// hashicorp/raft refuses such a candidate, although this node may only have missed its promotion. If
// the leader fails then and the candidate has the longest Raft log, the election can be stuck until
// the leader returns. Raft is safe without that check (Ongaro's dissertation, section 4.1), because
// it refuses a candidate with an outdated Raft log.
//
// The library uses the request's ID only for that check, so the ID of any voter passes it. The vote
// is recorded under the candidate's address.
func (t *pausingTransport) admitCandidate(request any) any {
	switch original := request.(type) {
	case *raft.RequestPreVoteRequest:
		admitted := *original
		admitted.ID = t.anyVoter(original.ID)
		return &admitted
	case *raft.RequestVoteRequest:
		admitted := *original
		admitted.ID = t.anyVoter(original.ID)
		return &admitted
	}
	return request
}

// anyVoter returns the ID of a voter in this node's configuration, or fallback if it knows none.
func (t *pausingTransport) anyVoter(fallback []byte) []byte {
	if r := t.raft.Load(); r != nil {
		for _, s := range r.GetConfiguration().Configuration().Servers {
			if s.Suffrage == raft.Voter {
				return []byte(s.ID)
			}
		}
	}
	return fallback
}

var errTransferTimeout = errors.New("no other voter took over the leadership in time")

// PassLeadership makes another voter the leader if this node is the leader. It chooses one whose ID is not
// in avoid, or any if all are.
func (n *Node) PassLeadership(ctx context.Context, avoid []string) error {
	if n.raft.State() != raft.Leader || len(n.View().Voters) < 2 {
		return nil
	}
	voters := slices.DeleteFunc(n.otherVoters(), func(s raft.Server) bool { return slices.Contains(avoid, string(s.ID)) })
	if len(voters) == 0 {
		voters = n.otherVoters()
	}
	// The transfer goes on when ctx ends. Otherwise a leader with a slow disk might never complete one.
	done := make(chan error, 1)
	go func() { done <- n.transfer(voters) }()
	select {
	case err := <-done:
		return err
	case <-ctx.Done():
		return ctx.Err()
	}
}

func (n *Node) otherVoters() []raft.Server {
	servers := slices.Clone(n.servers())
	return slices.DeleteFunc(servers, func(s raft.Server) bool { return s.Suffrage != raft.Voter || string(s.ID) == n.id })
}

// transfer asks the first of the voters that has the whole Raft log to start an election, and waits until this
// node no longer leads. Each of the two steps may take one election timeout. Meanwhile the leader takes no
// requests, because a new entry could cost the successor its votes.
//
// Raft's own LeadershipTransfer must not be used: after two that fail, the node may refuse all writes for good.
func (n *Node) transfer(voters []raft.Server) error {
	if n.transferring.Swap(true) {
		return raft.ErrLeadershipTransferInProgress
	}
	defer n.transferring.Store(false)
	term, begun := n.Term(), n.cfg.Now()
	// This waits for the writes in progress, and sends heartbeats at once.
	if err := await(n.ctx, n.verifyLeader()); err != nil {
		return err
	}
	timeout, tick := time.After(n.scaled(electionTimeout)), time.Tick(commitTimeout)
	for asked := false; n.isLeader() && n.Term() == term; {
		all := commit{term, n.raft.LastIndex()}
		i := slices.IndexFunc(voters, func(s raft.Server) bool { return n.trans.canSucceed(s.ID, all, begun) })
		if i >= 0 && !asked {
			n.askToRun(voters[i])
			asked, timeout = true, time.After(n.scaled(electionTimeout))
		}
		select {
		case <-tick:
		case <-timeout:
			return errTransferTimeout
		case <-n.ctx.Done():
			return n.ctx.Err()
		}
	}
	return nil
}

// askToRun tells a voter to start an election. It does not wait for the answer, which a stalled voter may
// withhold for longer than a transfer lasts.
func (n *Node) askToRun(s raft.Server) {
	request := &raft.TimeoutNowRequest{RPCHeader: raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax}}
	go func() { _ = n.trans.TimeoutNow(s.ID, s.Address, request, &raft.TimeoutNowResponse{}) }()
}
