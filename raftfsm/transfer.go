package raftfsm

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/hashicorp/raft"
)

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
	if err := await(n.ctx, n.raft.VerifyLeader()); err != nil {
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
