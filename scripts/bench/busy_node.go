package main

import "context"

const (
	// nodeRate is the share of one node if eight nodes get 500,000 requests per second.
	nodeRate = 62_500
	// nodePipeline is the shortest pipeline with which the two cores of the published run keep up with nodeRate.
	nodePipeline = 1
)

func busyNodeRows() []row {
	return []row{limited("replicated node", stack{nodes: clusterNodes}, "day LIMIT 100 WINDOW 1d")}
}

// busyNode holds one of three nodes at nodeRate. The other two only keep its replicas, so the CPU time of all three
// is that of one node in a cluster that is evenly busy.
func (b *bench) busyNode(ctx context.Context, rows []row) (string, error) {
	var targets []*target
	for _, pipeline := range b.pipelinesOr(nodePipeline) {
		for _, of := range rows {
			of.label += ", " + pipelineTitle(pipeline)
			targets = append(targets, &target{row: of, load: load{pipeline: pipeline}})
		}
	}
	r := &rateRun{bench: b}
	err := b.alternate(ctx, targets, r.ownerTurn)
	columns := withLatency(column{cpuPerRequest, cpuCell})
	return b.keysLine("existing") + tabulate(commas(nodeRate)+" requests/s", targets, columns...), err
}

// ownerTurn asks the first node once for each key that it owns, and then measures its load of these keys.
func (r *rateRun) ownerTurn(ctx context.Context, t *target) (sample, error) {
	d := &r.current
	if err := r.deploy(ctx, d, t.row); err != nil {
		return sample{}, err
	}
	owned, err := keysByOwner(ctx, d.nodes, r.keys)
	if err != nil {
		return sample{}, err
	}
	fill := load{source: listedKeys(t.command, owned[0]), pipeline: usualPipeline, requests: len(owned[0])}
	if _, err := fill.run(ctx, d.nodes[:1], t.want); err != nil {
		return sample{}, err
	}
	if err := wait(ctx, 2*tailTime); err != nil { // as in startFilled
		return sample{}, err
	}
	pipeline := t.load.pipeline
	o := order{Addrs: d.addrs[:1], Rate: nodeRate / pipeline, Pipeline: pipeline, Command: t.command, Want: t.want, Keys: owned[0]}
	s, err := d.measure(ctx, o, r.passTime())
	s.requests *= float64(pipeline)
	return s, err
}
