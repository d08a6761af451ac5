package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"sync"
	"time"
)

const (
	headStart = 250 * time.Millisecond // of each URL over the next
	readyWait = time.Second            // for a ready node, once all were asked and one has answered
)

// probe is the answer of one of adminClient.urls to /readyz.
type probe struct {
	index int
	ready bool
	err   error // nil if a node has answered
}

// choose sets r.server to the first node that is ready, or else to one that answers, because status must work in
// a broken cluster. The command then stays with that node, so that no change goes to two nodes.
func (r *adminClient) choose(ctx context.Context) error {
	if r.server != nil {
		return nil
	}
	var running sync.WaitGroup
	defer running.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	answers := make(chan probe, len(r.urls))
	failures := make([]error, len(r.urls))
	for asked, answered := 0, 0; answered < len(r.urls); {
		var next, giveUp <-chan time.Time
		if index := asked; index < len(r.urls) {
			running.Go(func() {
				ready, err := r.isReady(ctx, r.urls[index])
				answers <- probe{index, ready, err}
			})
			asked++
			next = time.After(headStart)
		} else if r.server != nil {
			giveUp = time.After(readyWait)
		}
		select {
		case <-next:
		case <-giveUp:
			return nil
		case p := <-answers:
			answered++
			if p.ready {
				r.server = r.urls[p.index]
				return nil
			}
			if failures[p.index] = p.err; p.err == nil {
				r.server = cmp.Or(r.server, r.urls[p.index])
			}
		}
	}
	if r.server == nil {
		return fmt.Errorf("no node of --url can be asked:\n%w", errors.Join(failures...))
	}
	return nil
}

// isReady asks without the password.
func (r *adminClient) isReady(ctx context.Context, server *url.URL) (bool, error) {
	ctx, cancel := context.WithTimeout(ctx, r.timeout)
	defer cancel()
	endpoint := server.JoinPath("/readyz").String()
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, endpoint, http.NoBody)
	if err != nil {
		return false, err
	}
	response, err := r.http.Do(req)
	if err != nil {
		return false, r.transportError(endpoint, err)
	}
	defer response.Body.Close() //nolint:errcheck // it was only read
	if response.StatusCode != http.StatusOK && response.StatusCode != http.StatusServiceUnavailable {
		return false, r.statusError(endpoint, response)
	}
	return response.StatusCode == http.StatusOK, nil
}
