package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"time"

	"github.com/rlserver/rlserver/policy"
)

const (
	retryPause = 500 * time.Millisecond
	retryTime  = 30 * time.Second // for each request
)

// retrier sends the requests of a command that makes many changes, each of which is safe to repeat.
type retrier struct {
	server adminClient
	tick   ticker
	stderr io.Writer

	answered bool // the server has answered a request, so --url is right
	unknown  bool // a change may have been made without a confirmation
}

// do sends a request, and repeats it for retryTime while the cluster has no leader or the server is gone.
func (c *retrier) do(ctx context.Context, q request) ([]byte, error) {
	giveUp := c.tick(retryTime)
	for first := true; ; first = false {
		response, err := c.server.do(ctx, q)
		status, hasStatus := errors.AsType[*responseError](err)
		c.answered = c.answered || err == nil || hasStatus
		c.unknown = c.unknown || errors.Is(err, policy.ErrOutcomeUnknown)
		if err == nil || !c.answered || hasStatus && status.code < http.StatusInternalServerError {
			return response, err
		}
		if first {
			fmt.Fprintf(c.stderr, "a request failed; retrying for %s\n", retryTime)
		}
		select {
		case <-c.tick(retryPause):
		case <-giveUp:
			return nil, err
		case <-ctx.Done():
			return nil, err
		}
	}
}
