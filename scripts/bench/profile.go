package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"time"

	"github.com/google/pprof/profile"
	"golang.org/x/sync/errgroup"
)

// profileFile is what go build optimizes rlserver for.
const profileFile = "cmd/rlserver/default.pgo"

// profileRows returns a load for each way in which requests arrive. Those with RESP alone run at full speed.
func profileRows() []row {
	on := func(r row, label string, nodes int) row {
		r.label, r.stack = label, stack{nodes: nodes, crowded: nodes > 1}
		return r
	}
	brief, daily := plainRows(100, 1)[2], plainRows(1000, 86400)[2]
	auth := setupRows()[1]
	return []row{
		on(brief, "a limit of a second", 1),
		on(daily, "a limit of a day, three nodes", clusterNodes),
		on(visitorCheck(), "two policies", 1),
		limited(withTeam, stack{nodes: clusterNodes, gateways: 1}, ratePolicy, monthPolicy, teamPolicy),
		auth,
		{software: rlserver, label: grpcNodes, stack: stack{nodes: clusterNodes, grpc: true}},
	}
}

// profile writes profileFile from the CPU profiles of all processes under the loads of the rows.
func (b *bench) profile(ctx context.Context, rows []row) (string, error) {
	r := &rateRun{bench: b}
	var all []*profile.Profile
	for _, row := range rows {
		b.logf("profiling %s", row.name())
		some, err := r.profileRow(ctx, row)
		if err != nil {
			return "", fmt.Errorf("%s: %w", row.name(), err)
		}
		all = append(all, some...)
	}
	data, err := mergeProfiles(all)
	if err != nil {
		return "", err
	}
	return fmt.Sprintf("Wrote %s, with %d bytes.", profileFile, len(data)), os.WriteFile(filepath.Join(b.root, profileFile), data, 0o644)
}

func (r *rateRun) profileRow(ctx context.Context, of row) ([]*profile.Profile, error) {
	d := &r.current
	if err := r.deploy(ctx, d, of); err != nil {
		return nil, err
	}
	all := make([]*profile.Profile, len(d.limiter()))
	record := func() error {
		var group errgroup.Group
		for i, p := range d.limiter() {
			group.Go(func() (err error) {
				all[i], err = cpuProfile(ctx, p, r.passTime())
				return err
			})
		}
		return group.Wait()
	}
	if of.stack.grpc || of.stack.front != "" || of.stack.gateways > 0 {
		_, err := r.order(&target{row: of, load: load{rate: r.perSecond[0]}}).during(ctx, record)
		return all, err
	}
	var group errgroup.Group
	group.Go(record)
	var err error
	for _, pipeline := range []int{1, 64} {
		l := load{source: randomKeys(of.command, r.keys), pipeline: pipeline, duration: r.passTime() / 2}
		_, failure := l.run(ctx, d.nodes, of.want)
		err = errors.Join(err, failure)
	}
	return all, errors.Join(err, group.Wait())
}

func cpuProfile(ctx context.Context, p *process, duration time.Duration) (*profile.Profile, error) {
	url := fmt.Sprintf("%s/debug/pprof/profile?seconds=%g", p.adminURL, duration.Seconds())
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	if err != nil {
		return nil, err
	}
	response, err := http.DefaultClient.Do(request)
	if err != nil {
		return nil, err
	}
	recorded, err := profile.Parse(response.Body)
	return recorded, errors.Join(err, response.Body.Close())
}

// mergeProfiles keeps only what the compiler reads: the names of functions, and their lines. So no path of this
// machine remains.
func mergeProfiles(all []*profile.Profile) ([]byte, error) {
	for _, p := range all {
		p.Mapping, p.TimeNanos = nil, 0
		for _, location := range p.Location {
			location.Mapping, location.Address = nil, 0
		}
		for _, function := range p.Function {
			function.Filename = ""
		}
	}
	merged, err := profile.Merge(all)
	if err != nil {
		return nil, err
	}
	var data bytes.Buffer
	err = merged.Write(&data)
	return data.Bytes(), err
}
