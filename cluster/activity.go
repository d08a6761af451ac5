package cluster

import (
	"bytes"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/rlserver/rlserver/cluster/bus"
	"github.com/rlserver/rlserver/report/activity"
	"github.com/rlserver/rlserver/report/denylog"
)

// Members and gateways gather the cluster's activity by asking every member. Members cannot call
// gateways, so each gateway sends its report to the member to which it subscribes, and that member
// includes it in its own.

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

// GatewayActivity returns the reports of the gateways that subscribe to this member.
func (n *Node) GatewayActivity() []activity.Report {
	return n.gatewayReports.since(n.now().Add(-n.scaled(aliveFor)))
}

// ServeActivity sets the source of this member's report, which includes GatewayActivity. Call it
// before ServeDecisions.
func (n *Node) ServeActivity(own *activity.Batcher) { n.ownActivity = own }

// handleActivity answers a request for this member's report.
func (n *Node) handleActivity(from *bus.Conn, reply bus.Reply) {
	if n.ownActivity == nil {
		reply.Refuse("this node does not report its activity")
		return
	}
	n.handleAsync(from, callActivity, reply, func() {
		data, err := n.ownActivity.Gather(n.ctx).Encode(maxMemberReport)
		sendOrRefuse(reply, data, err)
	})
}

// MemberActivity asks all other members for their reports at once, and waits for at most 500 ms
// times the multiplier (activityTimeout). The report of a member that does not answer lists it as
// missing.
func (n *forwarder) MemberActivity() (reports []activity.Report) {
	for _, reply := range n.askMembers(callActivity, nil, nil) {
		r, err := activity.Decode(reply.data)
		if err != nil || len(r.Nodes) == 0 {
			r = activity.Report{Missing: []string{reply.name}}
		}
		reports = append(reports, r)
	}
	return reports
}

type memberReply struct {
	name string
	data []byte // empty if the member did not answer
}

// askMembers calls all other members at once, except those whose names are in skip. It leaves decoding to
// the caller, because the goroutine that delivers a reply also delivers decisions.
func (n *forwarder) askMembers(kind byte, payload []byte, skip []string) []memberReply {
	members := n.log.View().Members()
	results, asked := make(chan memberReply, len(members)), 0
	for _, m := range members {
		if m.ID == n.log.ID() || slices.Contains(skip, m.Name) {
			continue
		}
		asked++
		done := func(data []byte, err error) {
			if err != nil {
				data = nil
			}
			results <- memberReply{m.Name, bytes.Clone(data)}
		}
		if err := n.startCall(m.ID, kind, payload, done); err != nil {
			done(nil, err)
		}
	}
	replies := make([]memberReply, asked)
	for i := range replies {
		replies[i] = <-results
	}
	return replies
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
// the gateway as missing.
func (g *Gateway) SendActivity(own activity.Report) {
	if data, err := own.Encode(maxGatewayReport); err == nil {
		_ = g.tellMember(callGatewayReport, data)
	}
}

// tellMember makes a call to the member to which the gateway subscribes, and waits for its outcome.
func (g *Gateway) tellMember(kind byte, payload []byte) error {
	member, ok := g.View().Named(g.Follows())
	if !ok {
		return bus.ErrNotDone
	}
	outcome := make(chan error, 1)
	if err := g.startCall(member.ID, kind, payload, func(_ []byte, err error) { outcome <- err }); err != nil {
		return err
	}
	return <-outcome
}

// servedDenials is the log that a member shares with other nodes, and the clock of its times.
type servedDenials struct {
	log *denylog.Log
	now func() int64
}

// ServeDenials lets other nodes search this member's log, and gateways add to it. Call it before
// ServeDecisions.
func (n *Node) ServeDenials(log *denylog.Log, now func() int64) { n.denials = servedDenials{log, now} }

func (n *Node) handleDenials(from *bus.Conn, kind byte, payload []byte, reply bus.Reply) {
	if n.denials.log == nil {
		reply.Refuse("this node does not log its denials")
		return
	}
	payload = bytes.Clone(payload)
	n.handleAsync(from, kind, reply, func() {
		if kind == callGatewayDenials {
			sendOrRefuse(reply, nil, n.denials.log.Put(payload))
			return
		}
		answer, err := n.denials.log.Answer(payload, n.denials.now())
		sendOrRefuse(reply, answer, err)
	})
}

// MemberDenials searches the logs of all other members but those in skip, and names the members that do
// not answer. It waits as long as MemberActivity.
func (n *forwarder) MemberDenials(ids []denylog.ID, skip []string) (all []denylog.Run, missing []string) {
	for _, reply := range n.askMembers(callDenials, denylog.Question(ids), skip) {
		if runs, err := denylog.ReadAnswer(reply.data); err == nil {
			all = append(all, runs...)
		} else {
			missing = append(missing, reply.name)
		}
	}
	return all, missing
}

// SendDenials moves denials from the gateway's log to that of its member. Call it every second. After an
// unknown outcome they are dropped, so that none counts twice.
func (g *Gateway) SendDenials(log *denylog.Log) {
	data := log.Take()
	if len(data) > 0 && errors.Is(g.tellMember(callGatewayDenials, data), bus.ErrNotDone) {
		_ = log.Put(data) // Take has encoded it
	}
}
