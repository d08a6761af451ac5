package lease

// Node runs the lease protocol for one member. It renews its own lease, grants and fences as a
// voter, and proposes takeovers as the Raft leader. A Node is not safe for concurrent use, but the
// Leases that it returns are.
type Node struct {
	cfg             Config
	view            Replicated
	holder          holder
	granter         granter
	leader          *leader           // nil unless this node is the Raft leader
	lastRequest     map[NodeID]int64  // arrival time of each node's latest grant request
	epochs          map[NodeID]uint64 // epoch of each registered node in the latest view
	reports         reports
	wantVoterChange bool // a change of the voter set is pending, so the leader keeps polling
	faults          testFaults
}

// testFaults disables individual safety rules, so that tests can show that the simulator detects
// the resulting violations. Only tests set it.
type testFaults struct {
	countFromReceipt bool // measure a grant from the reply's arrival, not from the request
	noStartWait      bool // fence right after a restart, when forgotten grants may be valid
	ignoreFence      bool // grant leases to a fenced epoch
	noDriftFactor    bool // do not lengthen grants for clock drift
	noVoterEpoch     bool // accept fence votes from a voter's earlier epoch
	noReport         bool // change voters before all nodes use the current voter set
	anyProcess       bool // adopt the epoch of an earlier run of this node
	openByTimeout    bool // unfreeze the slots of a failed handover without AbortMove
	anyDigest        bool // accept a handover Receipt with the wrong checksum
}

// New returns the Node for a member that starts at now. start must be a new random number for each
// run of the member, and cfg must be valid.
func New(cfg Config, start uint64, now int64) *Node {
	return &Node{
		cfg:         cfg,
		holder:      newHolder(cfg, start, now),
		granter:     granter{cfg: cfg, start: now, grantedUntil: map[NodeID]int64{}, fencedEpochs: map[NodeID]uint64{}},
		lastRequest: make(map[NodeID]int64),
		reports:     make(reports),
	}
}

// Observe passes the current Raft state to the Node. Call it once at startup, and after each entry
// that registers, removes or takes over a node or changes the voters. view must not be older than
// the previous view.
func (n *Node) Observe(now int64, view Replicated) Output {
	n.view = view
	n.holder.observe(now, view, &n.faults)
	n.granter.observe(now, view)
	n.reports.observe(view)
	n.trackEpochs(now, view)
	if n.leader != nil {
		n.leader.observe(view)
	}
	return n.Tick(now)
}

// trackEpochs records a new registration as a sign of life, like a grant request. Otherwise the
// leader would suspect a restarted node of being dead because of its downtime. It also drops nodes
// that are no longer registered.
func (n *Node) trackEpochs(now int64, view Replicated) {
	registered := make(map[NodeID]uint64, len(n.epochs))
	for _, node := range view.Registered() {
		epoch := view.Epoch(node)
		if registered[node] = epoch; n.epochs[node] != epoch {
			n.lastRequest[node] = now
		}
	}
	n.epochs = registered
	for node := range n.lastRequest {
		if registered[node] == 0 {
			delete(n.lastRequest, node)
		}
	}
}

// Lead starts the leader's duties. Call it when this node has won the Raft election and has applied
// all earlier entries.
func (n *Node) Lead(now int64) {
	n.leader = &leader{cfg: n.cfg, nextPoll: now, cases: map[NodeID]*takeoverCase{}}
}

// Follow stops the leader's duties. Call it when this node loses the Raft leadership.
func (n *Node) Follow() { n.leader = nil }

// Due returns the time at which Tick should be called next. A late call is safe, but leaves less
// time to renew the lease.
func (n *Node) Due() int64 {
	due := n.holder.due()
	// A resting leader looks for silent nodes only when it renews its lease. That delays no takeover,
	// because it suspects a node 0.4 lease times before a voter may fence it.
	if n.leader != nil && (!n.leader.rests || n.wantVoterChange) {
		due = min(due, n.leader.nextPoll)
	}
	return due
}

// Tick returns the registration, grant requests and polls that are due at now.
func (n *Node) Tick(now int64) Output {
	var out Output
	n.holder.tick(now, n.view, &out)
	if n.leader != nil && now >= n.leader.nextPoll {
		n.poll(now, &out)
	}
	return n.finish(now, out)
}

// Receive handles a message. from must be the peer of the connection, and now must be read after
// the message arrived.
func (n *Node) Receive(now int64, from NodeID, m Message) Output {
	var out Output
	n.receive(now, from, m, &out)
	return n.finish(now, out)
}

// Lease returns this node's current lease.
func (n *Node) Lease() Lease { return n.holder.lease(n.view) }

// WantChange sets whether a change of the voter set is pending. While it is, the leader polls the
// voters to learn which voter set each node uses.
func (n *Node) WantChange(wanted bool) { n.wantVoterChange = wanted }

// ChangeBlockedBy returns the nodes that have not yet reported that they use the current voter set.
// The leader may propose a voter change only if the result is empty. It must propose one change at
// a time, based on the voter set last passed to Observe.
func (n *Node) ChangeBlockedBy() []NodeID {
	if n.view == nil || n.faults.noReport {
		return nil
	}
	return n.reports.missing(n.view)
}

// finish handles the messages in out that this node addressed to itself, and sets out.Lease.
func (n *Node) finish(now int64, out Output) Output {
	for i := 0; i < len(out.Send); i++ {
		if e := out.Send[i]; e.To == n.cfg.Self {
			out.Send = append(out.Send[:i], out.Send[i+1:]...)
			i--
			n.receive(now, e.To, e.Message, &out)
		}
	}
	out.Lease = n.Lease()
	return out
}

func (n *Node) receive(now int64, from NodeID, m Message, out *Output) {
	switch m := m.(type) {
	case Request:
		n.handleRequest(now, from, m, out)
	case answer:
		n.holder.handleAnswer(now, from, m, &n.faults)
	case poll:
		n.handlePoll(now, from, m, out)
	case testimony:
		for _, r := range m.Reports {
			n.reports.add(r)
		}
		if n.leader != nil && n.view != nil {
			n.leader.handleFenceReply(now, from, m, n.view, &n.faults, out)
		}
	}
}

// handleRequest answers a request for a lease grant. A voter does not answer before it has applied
// its own registration: until then, its vote from before a restart to take over the requester's
// slots could still be valid.
func (n *Node) handleRequest(now int64, from NodeID, r Request, out *Output) {
	n.lastRequest[from] = now
	n.reports.add(report{Node: from, Epoch: r.Epoch, Voters: r.Voters})
	if n.holder.epoch == 0 {
		return
	}
	out.send(from, n.granter.grant(now, from, r, n.view, &n.faults))
}

// handlePoll answers the leader's poll. It fences (stops granting leases to) each suspected node
// whose grants from this voter have expired, and lists those nodes in the reply.
func (n *Node) handlePoll(now int64, from NodeID, p poll, out *Output) {
	if n.view == nil {
		return
	}
	t := testimony{Epoch: n.holder.epoch, Reports: n.reports.list(n.view)}
	if t.Epoch != 0 {
		for _, s := range p.Suspects {
			if n.granter.fence(now, s, n.view, &n.faults) {
				t.Withdrawn = append(t.Withdrawn, s)
			}
		}
	}
	out.send(from, t)
}

// poll sends a poll to all voters if a node is suspected or a voter change is pending.
func (n *Node) poll(now int64, out *Output) {
	n.leader.nextPoll = now + n.cfg.Poll
	if n.view == nil {
		return
	}
	n.leader.silent = n.leader.suspects(now, n.view, n.lastRequest)
	p := poll{Suspects: n.leader.silent}
	n.leader.rests = len(p.Suspects) == 0 && !n.wantVoterChange
	if n.leader.rests {
		return
	}
	for _, voter := range n.view.Voters() {
		out.send(voter, p)
	}
}

// reports records which voter set each node uses for its lease. A report stays true for the node's
// whole epoch, so any voter may relay it to the leader.
type reports map[NodeID]report

// add stores r unless a newer report for the same node is already stored.
func (rs reports) add(r report) {
	old, ok := rs[r.Node]
	if !ok || r.Epoch > old.Epoch || r.Epoch == old.Epoch && r.Voters > old.Voters {
		rs[r.Node] = r
	}
}

// observe deletes a node's voter set report once the epoch (registration) that sent it has ended.
func (rs reports) observe(view Replicated) {
	for node, r := range rs {
		if view.Applied() >= r.Epoch && view.Epoch(node) != r.Epoch {
			delete(rs, node)
		}
	}
}

// list returns the reports of up to maxList registered nodes, for the reply to a poll.
func (rs reports) list(view Replicated) []report {
	var out []report
	for _, node := range view.Registered() {
		if r, ok := rs[node]; ok && len(out) < maxList {
			out = append(out, r)
		}
	}
	return out
}

// missing returns the registered nodes that have not reported using the voter set of view.
func (rs reports) missing(view Replicated) []NodeID {
	var out []NodeID
	for _, node := range view.Registered() {
		r, ok := rs[node]
		if !ok || r.Epoch != view.Epoch(node) || r.Voters < view.VotersIndex() {
			out = append(out, node)
		}
	}
	return out
}
