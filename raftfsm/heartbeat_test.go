package raftfsm

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"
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
