package main

import (
	"context"
	"errors"
	"slices"
	"time"
)

const idleLabel = "three idle nodes"

// idleTable measures the share of a core that each node of a cluster takes without requests. On an AMD EPYC, the
// leader took 1.50%, and the others 1.04% and 1.06%.
func (r *rateRun) idleTable(ctx context.Context, rows []row) (string, error) {
	var lines [][]string
	for _, row := range rows {
		shares, err := r.idleShares(ctx, row)
		if err != nil {
			return "", err
		}
		line := []string{row.name()}
		for _, ofNode := range shares {
			line = append(line, spread(ofNode))
		}
		lines = append(lines, line)
	}
	return "\n" + table([]string{"% of a core", "leader", "follower", "follower"}, lines), nil
}

// idleShares returns the percentages of a core for each node and round. The leader comes first.
func (r *rateRun) idleShares(ctx context.Context, row row) (shares [clusterNodes][]float64, err error) {
	if err := r.deploy(ctx, &r.current, row); err != nil {
		return shares, err
	}
	if err := wait(ctx, 2*tailTime); err != nil { // the work of the start ends
		return shares, err
	}
	leader, followers, err := byRole(ctx, r.current.nodes)
	if err != nil {
		return shares, err
	}
	nodes := slices.Insert(followers, 0, leader)
	r.logf("watching %s", row.name())
	for range r.rounds {
		began := time.Now()
		before, err := cpuOfEach(nodes)
		if err := errors.Join(err, wait(ctx, 2*r.passTime())); err != nil {
			return shares, err
		}
		after, err := cpuOfEach(nodes)
		if err != nil {
			return shares, err
		}
		for i := range nodes {
			shares[i] = append(shares[i], 100*(after[i]-before[i])/time.Since(began).Seconds())
		}
	}
	return shares, nil
}

func cpuOfEach(all []*process) ([]float64, error) {
	seconds, errs := make([]float64, len(all)), make([]error, len(all))
	for i, p := range all {
		seconds[i], errs[i] = cpuSeconds(p)
	}
	return seconds, errors.Join(errs...)
}
