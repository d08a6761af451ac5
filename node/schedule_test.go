package node

import (
	"sync/atomic"
	"testing"
	"time"
)

// The end of a quota's window is right even if the node stops just after a change of the billing date.
func TestChangeOfScheduleSurvivesRestart(t *testing.T) {
	var ahead atomic.Int64
	setDay := func(day int) { ahead.Store(int64(time.Until(time.Date(2031, 1, day, 12, 0, 0, 0, time.UTC)))) }
	opts := Options{Platform: Platform{Now: func() time.Time { return time.Now().Add(time.Duration(ahead.Load())) }}}
	dir := t.TempDir()
	startOn := func(day int) *Node {
		setDay(day)
		return startNode(t, opts, "--dir", dir, "--addr", anyPort, "--drain-timeout", "1ms")
	}

	n := startOn(5)
	expectReply(t, n, "RL.POLICY.SET p LIMIT 100 WINDOW 1mo ALGO fixed-window", ":")
	expectReply(t, n, "RL.CHECK alice COST 100", "*10\r\n:1\r\n")
	expectReply(t, n, "RL.CHECK bob COST 100", "*10\r\n:1\r\n")
	noError(t, n.Close())

	n = startOn(15)
	expectReply(t, n, "RL.CLIENT.SET alice ANCHOR 2031-01-10", ":") // this boundary has passed
	noError(t, n.Close())

	n = startOn(16)
	expectReply(t, n, "RL.CHECK alice", "*10\r\n:0\r\n")
	expectReply(t, n, "RL.CLIENT.SET alice ANCHOR 2031-01-18", ":") // it waits
	expectReply(t, n, "RL.CLIENT.SET bob ANCHOR 2031-01-18", ":")   // that of a new record does not
	noError(t, n.Close())

	n = startOn(20)
	expectReply(t, n, "RL.CHECK alice", "*10\r\n:0\r\n")
	expectReply(t, n, "RL.CHECK bob", "*10\r\n:1\r\n:100\r\n:99\r\n")
}
