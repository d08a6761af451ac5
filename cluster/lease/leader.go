package lease

// leader proposes takeovers of silent nodes' slots while this node is the Raft leader. It first
// collects fence votes: the voters' promises to grant such a node no further lease. A stale leader
// does no harm, because the state machine checks the votes again.
type leader struct {
	cfg      Config
	nextPoll int64
	rests    bool      // the last poll had nobody to ask about
	silent   []Suspect // the suspects of the last poll
	cases    map[NodeID]*takeoverCase
}

// takeoverCase collects the votes for taking over one node's slots. A vote means that the voter has
// fenced the node's epoch: it grants that registration no further lease.
type takeoverCase struct {
	epoch    uint64
	votes    map[NodeID]uint64 // each voter's own epoch at the time it fenced the node
	nextTry  int64             // earliest time to propose the takeover again
	proposed bool
}

// suspects returns the nodes that have sent no grant request for 0.6 of their lease time.
//
// The time before this node became leader counts too, because every voter receives these requests.
// Otherwise the takeover of a dead leader would wait another 0.6 lease times. A wrong suspicion
// does no harm: a voter does not fence a node while its grant is valid.
func (l *leader) suspects(now int64, view Replicated, lastRequest map[NodeID]int64) []Suspect {
	var out []Suspect
	for _, node := range view.Registered() {
		if now-lastRequest[node] > view.Lease(node)*6/10 && len(out) < maxList {
			out = append(out, Suspect{Node: node, Epoch: view.Epoch(node)})
		}
	}
	return out
}

// handleFenceReply records the epochs that a voter has fenced, and proposes the takeovers that now
// have a majority.
func (l *leader) handleFenceReply(now int64, from NodeID, t testimony, view Replicated, f *testFaults, out *Output) {
	if t.Epoch == 0 {
		return
	}
	for _, s := range t.Withdrawn {
		if s.Epoch == 0 || view.Epoch(s.Node) != s.Epoch {
			continue
		}
		c := l.cases[s.Node]
		if c == nil || c.epoch != s.Epoch {
			c = &takeoverCase{epoch: s.Epoch, votes: make(map[NodeID]uint64)}
			l.cases[s.Node] = c
		}
		c.votes[from] = t.Epoch
		l.propose(now, s.Node, c, view, f, out)
	}
}

// propose adds a takeover of node to out if a majority of the voters have fenced it under their
// current epochs. It repeats the proposal at most once per lease time.
func (l *leader) propose(now int64, node NodeID, c *takeoverCase, view Replicated, f *testFaults, out *Output) {
	if c.proposed && now < c.nextTry {
		return
	}
	voters := view.Voters()
	var witnesses []Witness
	for _, voter := range voters {
		if epoch := c.votes[voter]; epoch != 0 && (epoch == view.Epoch(voter) || f.noVoterEpoch) {
			witnesses = append(witnesses, Witness{Node: voter, Epoch: epoch})
		}
	}
	if len(voters) == 0 || len(witnesses) < quorum(len(voters)) {
		return
	}
	c.proposed, c.nextTry = true, now+l.cfg.Lease
	out.TakeOvers = append(out.TakeOvers, TakeOver{Node: node, Epoch: c.epoch, Witnesses: witnesses, Silent: l.silent})
}

// observe deletes the takeover votes against nodes whose epoch (registration) has since ended.
func (l *leader) observe(view Replicated) {
	for node, c := range l.cases {
		if view.Epoch(node) != c.epoch {
			delete(l.cases, node)
		}
	}
}
