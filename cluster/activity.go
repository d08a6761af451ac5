package cluster

import (
	"bytes"
	"sync"
	"time"

	"github.com/rlserver/rlserver/cluster/bus"
	"github.com/rlserver/rlserver/internal/activity"
)

// Members and gateways gather the cluster's activity by asking every member. Members cannot call
// gateways, so each gateway sends its report to the member to which it subscribes, and that member
// includes it in its own. Older members refuse both calls, and older gateways send nothing.

const (
	activityTimeout  = 500 * time.Millisecond // how long a node waits for reports; times the multiplier
	maxMemberReport  = 512 << 10              // bytes of a member's report, with those of its gateways
	maxGatewayReport = 64 << 10               // bytes of a gateway's report
)

// gatewayReports holds the latest report of each gateway that subscribes to this member.
type gatewayReports struct {
	mu   sync.Mutex
	byID map[string]*gatewayReport
}

type gatewayReport struct {
	name string
	data []byte    // nil until the gateway has sent a report
	at   time.Time // when data arrived, by forwarder.now
}

// subscribe begins to accept a gateway's reports. Call the result when the subscription ends,
// because the gateway then reports to another member and would be counted twice.
func (g *gatewayReports) subscribe(gateway bus.Hello) (end func()) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.byID == nil {
		g.byID = map[string]*gatewayReport{}
	}
	report := &gatewayReport{name: gateway.Name}
	g.byID[gateway.Node] = report
	return func() {
		g.mu.Lock()
		defer g.mu.Unlock()
		if g.byID[gateway.Node] == report {
			delete(g.byID, gateway.Node)
		}
	}
}

// store keeps a copy of a subscribed gateway's report.
func (g *gatewayReports) store(id string, data []byte, now time.Time) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if report := g.byID[id]; report != nil && len(data) <= maxGatewayReport {
		report.data, report.at = bytes.Clone(data), now
	}
}

// since returns a report for each gateway. Gateways that have sent none since oldest are missing.
func (g *gatewayReports) since(oldest time.Time) (reports []activity.Report) {
	var all []gatewayReport
	g.mu.Lock()
	for _, report := range g.byID {
		all = append(all, *report)
	}
	g.mu.Unlock()
	for _, gateway := range all {
		r, err := activity.Decode(gateway.data)
		if err != nil || gateway.at.Before(oldest) {
			r = activity.Report{Missing: []string{gateway.name}}
		}
		reports = append(reports, r)
	}
	return reports
}

// GatewayActivity returns the reports of the gateways that subscribe to this member. Its type is
// internal and may change.
func (n *Node) GatewayActivity() []activity.Report {
	return n.gatewayReports.since(n.now().Add(-n.scaled(aliveFor)))
}

// ServeActivity sets the source of this member's report, which includes GatewayActivity. Call it
// before ServeDecisions. Its type is internal and may change.
func (n *Node) ServeActivity(own activity.Source) { n.ownActivity = own }

// handleActivity answers a request for this member's report.
func (n *Node) handleActivity(from *bus.Conn, reply bus.Reply) {
	if n.ownActivity == nil {
		reply.Refuse("this node does not report its activity")
		return
	}
	n.handleAsync(from, callActivity, reply, func() {
		data, err := n.ownActivity.Gather(n.ctx, "").Encode(maxMemberReport)
		sendOrRefuse(reply, data, err)
	})
}

// MemberActivity asks all other members for their reports at once, and waits for at most 500 ms
// times the multiplier (activityTimeout). The report of a member that does not answer lists it as
// missing. Its type is internal and may change.
func (n *forwarder) MemberActivity() []activity.Report {
	members := n.log.View().Members()
	results, asked := make(chan func() activity.Report, len(members)), 0
	for _, m := range members {
		if m.ID == n.log.ID() {
			continue
		}
		asked++
		done := func(data []byte, err error) {
			data = bytes.Clone(data)
			// The receiver decodes, because the connection also delivers decisions on this goroutine.
			results <- func() activity.Report {
				if r, bad := activity.Decode(data); err == nil && bad == nil && len(r.Nodes) > 0 {
					return r
				}
				return activity.Report{Missing: []string{m.Name}}
			}
		}
		if err := n.startCall(m.ID, callActivity, nil, done); err != nil {
			done(nil, err)
		}
	}
	reports := make([]activity.Report, asked)
	for i := range reports {
		reports[i] = (<-results)()
	}
	return reports
}

// startCall starts a call about activity to a member, without waiting for a connection. Unless it
// returns an error, it calls done within activityTimeout.
func (n *forwarder) startCall(id string, kind byte, payload []byte, done func([]byte, error)) error {
	p := n.knownPeer(id)
	if p == nil {
		return bus.ErrNotDone
	}
	return p.decide.Start(kind, payload, n.scaled(activityTimeout), done)
}

// SendActivity sends the gateway's merged report to the member to which it subscribes, and waits
// until that member has it. Call it every second. It ignores failures, because the member then lists
// the gateway as missing. Its type is internal and may change.
func (g *Gateway) SendActivity(own activity.Report) {
	member, ok := g.View().Named(g.Follows())
	data, err := own.Encode(maxGatewayReport)
	if !ok || err != nil {
		return
	}
	sent := make(chan struct{})
	if g.startCall(member.ID, callGatewayReport, data, func([]byte, error) { close(sent) }) == nil {
		<-sent
	}
}
