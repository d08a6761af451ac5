package client

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rlserver/rlserver/client/internal/uri"
)

// A policy that reads the query matches no request with an Endpoint, and no decision shows that. So the client
// probes: for a few requests whose query the middleware has omitted, it asks what would apply with the query.

const (
	probeBurst     = 20
	probeInterval  = 10 * time.Second // after the burst
	maxProbedQuery = 1024             // in bytes; a longer argument might make the server close the connection
)

// queryProbes paces the probes, and ends them with the first warning.
type queryProbes struct {
	mu     sync.Mutex
	due    time.Duration // Client.now at which a whole burst is possible again
	warned atomic.Bool
}

// begin reports whether a probe may start.
func (p *queryProbes) begin(now time.Duration) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	due := max(p.due, now) + probeInterval
	if p.warned.Load() || due > now+probeBurst*probeInterval {
		return false
	}
	p.due = due
	return true
}

// probeOmittedQuery may start a probe in the background, if ctx has a query that q lacks.
func (c *Client) probeOmittedQuery(ctx context.Context, q *decisionKey, opts callOptions, now time.Duration) {
	if !q.policies || q.loose || opts.end {
		return
	}
	query := uri.OmittedQuery(ctx)
	if query == "" || len(query) > maxProbedQuery || !c.probes.begin(now) {
		return
	}
	asked := *q
	probed := callOptions{apiKey: opts.apiKey, attrCosts: opts.attrCosts, query: query}
	c.tasks.Go(func() {
		name := c.missedPolicy(&asked, probed)
		if name != "" && !c.probes.warned.Swap(true) {
			c.options.Events.Warning(fmt.Sprintf("the policy %q or its price reads the query, which the middleware "+
				"does not send; set httplimit.Rule.URI, and no Endpoint", name))
		}
	})
}

// missedPolicy returns a policy that would apply to q, or charge another price, only with the query. It returns
// "" if there is none, and after an error.
func (c *Client) missedPolicy(q *decisionKey, opts callOptions) string {
	whole := q.withEndpoint("", false)
	if whole.setURI(uri.Of(q.endpoint, false)) != nil {
		return ""
	}
	wanted, err1 := c.pricesByPolicy(&whole, opts)
	applied, err2 := c.pricesByPolicy(q, opts)
	if err1 != nil || err2 != nil {
		return ""
	}
	for name, price := range wanted {
		charged, applies := applied[name]
		repriced := applies && charged != price
		missed := !applies && c.mayReadQuery(name, &whole)
		if repriced || missed {
			return name
		}
	}
	return ""
}

// mayReadQuery rules out a policy that matches a URI only because its path is spelled in another way.
func (c *Client) mayReadQuery(name string, q *decisionKey) bool {
	policy, err := c.fetchPolicy(c.ctx, policyVersion{name: name})
	if err != nil {
		return errors.Is(err, ErrAccess)
	}
	return policy.readsQuery(q)
}

// pricesByPolicy lists the policies that apply to q. The price is 0 for one that has none.
func (c *Client) pricesByPolicy(q *decisionKey, opts callOptions) (map[string]int64, error) {
	reply, err := c.command(c.ctx, "RL.USAGE", q.subject, q.appendAttributes(nil, opts)...)
	if err != nil {
		return nil, err
	}
	var r replyReader
	prices := map[string]int64{}
	for _, row := range r.array(reply) {
		fields := r.fields(row)
		prices[fields.text("policy")] = fields.integer("price")
	}
	return prices, r.err("RL.USAGE")
}
