package raftfsm

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/rlserver/rlserver/policy"
)

func TestErrorRepliesStateTheirOutcome(t *testing.T) {
	for _, c := range []struct{ cause, outcome error }{
		{errNotLeader, policy.ErrNotWritten},
		{raft.ErrNotLeader, policy.ErrNotWritten},
		{raft.ErrLeadershipTransferInProgress, policy.ErrNotWritten},
		{raft.ErrEnqueueTimeout, policy.ErrNotWritten},
		{fmt.Errorf("slots are moving; %w", policy.ErrNotWritten), policy.ErrNotWritten},
		{raft.ErrLeadershipLost, policy.ErrOutcomeUnknown},
	} {
		_, err := parseReply(errorReply(c.cause))
		if !errors.Is(err, c.outcome) || strings.Count(err.Error(), c.outcome.Error()) != 1 {
			t.Errorf("%v: got %q, want it to say %q once", c.cause, err, c.outcome)
		}
	}
}
