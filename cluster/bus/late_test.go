package bus

import (
	"errors"
	"testing"
	"time"

	"github.com/rlserver/rlserver/internal/base/late"
)

func TestLateReply(t *testing.T) {
	withFakeTimeClient(t, func(t *testing.T, srv *callee, calls *caller) {
		timeOut := func() *late.Reply { return late.Of(next(t, calls.begin(t, kindLater, "x", time.Millisecond))) }
		results := make(chan error, 1)
		report := func(_ []byte, err error) { results <- err }

		timeOut().Then(report)
		calls.expect(t, kindEcho, "it is no call in flight")
		if timeOut() != nil {
			t.Error("more than MaxCalls late replies are awaited")
		}
		srv.release()
		if err := next(t, results); err != nil {
			t.Errorf("after the reply: %v", err)
		}

		timeOut().Then(report)
		begin := time.Now()
		if err := next(t, results); !errors.Is(err, ErrOutcomeUnknown) || time.Since(begin) != lateReplyWait {
			t.Errorf("without a reply: %v after %s", err, time.Since(begin))
		}

		reply := timeOut()
		calls.Close()
		reply.Then(report)
		if err := next(t, results); !errors.Is(err, ErrOutcomeUnknown) {
			t.Errorf("after the connection's end: %v", err)
		}
	}, func(c *ClientConfig) { c.Limits.MaxCalls, c.SilenceLimit = 1, time.Hour })
}
