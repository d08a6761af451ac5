package lease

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
