package raftfsm

import "github.com/hashicorp/raft"

// Consumer implements raft.Transport. It returns the requests that receive has passed on.
func (t *pausingTransport) Consumer() <-chan raft.RPC { return t.received }

// receive passes the requests of other nodes to Raft until this node closes.
func (t *pausingTransport) receive() {
	for {
		select {
		case rpc := <-t.transport.Consumer():
			rpc.Command = t.admitCandidate(rpc.Command)
			select {
			case t.received <- rpc:
			case <-t.ctx.Done():
				return
			}
		case <-t.ctx.Done():
			return
		}
	}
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
