package main

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"time"
)

const (
	// importRate is the number of checks per second that a cluster gets during an import.
	importRate = 1000
	// importClients is the number of clients that send those checks.
	importClients = 1000
	// importTail is how long a cluster is watched after an import, which may cause a Raft snapshot.
	importTail = 5 * time.Second
)

// importSample is the result of one import.
type importSample struct {
	seconds float64 // until every process has all records

	command                            commandCost
	leaderCPU, followerCPU, gatewayCPU float64 // seconds; of the busier follower

	resident, peak    float64 // largest growth of a node or the gateway, in bytes per record
	lapses, fallbacks float64
	restart, newcomer float64 // seconds until a killed node, or a new gateway, is ready
}

// imports returns a table that compares the import of all records with that of a tenth.
func (b *bench) imports(ctx context.Context) (string, error) {
	sizes := []int{b.keys / 10, b.keys}
	samples := make([][]importSample, len(sizes))
	for round := range b.rounds {
		for i, records := range sizes {
			s, err := b.importOnce(ctx, records)
			if err != nil {
				return "", fmt.Errorf("%d records: %w", records, err)
			}
			b.logf("round %d of %d  %d records  %+v", round+1, b.rounds, records, s)
			samples[i] = append(samples[i], s)
		}
	}
	header := []string{importLabel, commas(int64(sizes[0])), commas(int64(sizes[1])), "×"}
	return "\n" + table(header, importLines(samples[0], samples[1])), nil
}

// importLines returns medians with the ratios of the rounds, and sums for what must never happen.
func importLines(small, large []importSample) [][]string {
	each := func(samples []importSample, value func(importSample) float64) (xs []float64) {
		for _, s := range samples {
			xs = append(xs, value(s))
		}
		return xs
	}
	medians := func(title string, value func(importSample) float64) []string {
		xs, ys := each(small, value), each(large, value)
		return []string{title, digits3(median(xs)), digits3(median(ys)), spread(ratios(ys, xs))}
	}
	sums := func(title string, value func(importSample) float64) []string {
		return []string{title, fixed(sum(each(small, value)), 0), fixed(sum(each(large, value)), 0), none}
	}
	return [][]string{
		medians("until every process has all records, s", func(s importSample) float64 { return s.seconds }),
		medians("CPU s of the command", func(s importSample) float64 { return s.command.cpu }),
		medians("peak MB of the command", func(s importSample) float64 { return float64(s.command.peak) / 1e6 }),
		medians("CPU s of the leader", func(s importSample) float64 { return s.leaderCPU }),
		medians("CPU s of the busier follower", func(s importSample) float64 { return s.followerCPU }),
		medians("CPU s of the gateway", func(s importSample) float64 { return s.gatewayCPU }),
		medians("resident bytes per record, right after", func(s importSample) float64 { return s.resident }),
		medians("resident bytes per record, at the peak", func(s importSample) float64 { return s.peak }),
		sums("lapsed leases in all rounds", func(s importSample) float64 { return s.lapses }),
		sums("fallbacks in all rounds", func(s importSample) float64 { return s.fallbacks }),
		medians("until a killed node is ready again, s", func(s importSample) float64 { return s.restart }),
		medians("until a new gateway is ready, s", func(s importSample) float64 { return s.newcomer }),
	}
}

// importOnce imports records into a new cluster with the default timeouts.
func (b *bench) importOnce(ctx context.Context, records int) (s importSample, err error) {
	defer b.stopAll()
	file, err := b.writeRecords(records)
	if err != nil {
		return s, err
	}
	c, err := b.startImportCluster(ctx)
	if err != nil {
		return s, err
	}
	err = underLoad(ctx, []*process{c.gateway, c.followers[1]}, func(ctx context.Context) (err error) {
		if s, err = b.watchImport(ctx, c, file, records); err != nil {
			return err
		}
		return b.watchNewcomer(ctx, c, records, &s)
	})
	if err != nil {
		return s, err
	}
	killed := c.followers[1]
	killed.stop()
	same := []string{"--dir", filepath.Join(filepath.Dir(killed.log), "data")}
	_, s.restart, err = b.timeStart(ctx, records, slices.Concat(killed.flags, same))
	return s, err
}

func steadyLoad(seconds int) load {
	keys := randomKeys(check().command, importClients)
	return load{source: keys, pipeline: 1, requests: seconds * importRate, rate: importRate}
}

// underLoad calls f while the servers get a steady load. If a request fails, the context of f ends.
func underLoad(ctx context.Context, servers []*process, f func(context.Context) error) error {
	ctx, stop := context.WithCancel(ctx)
	// Each run lasts a minute, because its connections have a deadline.
	l := steadyLoad(60)
	ended := make(chan error)
	go func() {
		var err error
		for err == nil {
			_, err = l.run(ctx, servers, check().want)
		}
		stop()
		ended <- err
	}()
	err := f(ctx)
	stop()
	if failure := <-ended; !errors.Is(failure, context.Canceled) {
		return fmt.Errorf("the load: %w", failure)
	}
	return err
}

// watchImport imports a file through a follower, and measures what that costs.
func (b *bench) watchImport(ctx context.Context, c importCluster, file string, records int) (s importSample, err error) {
	before, err := c.readAfter(ctx, tailTime) // by then the load has its connections and buckets
	if err != nil {
		return s, err
	}
	if s.command, err = b.importFile(ctx, c.followers[0], file); err != nil {
		return s, err
	}
	for _, p := range c.all() {
		if err := p.waitForRecords(ctx, records); err != nil {
			return s, err
		}
	}
	after, err := c.readAfter(ctx, 0)
	if err != nil {
		return s, err
	}
	last, err := c.readAfter(ctx, time.Duration(b.scaled(int(importTail))))
	if err != nil {
		return s, err
	}

	s.seconds = after.at.Sub(before.at).Seconds()
	for _, p := range c.all() {
		s.resident = max(s.resident, float64(after.of[p].resident-before.of[p].resident)/float64(records))
		s.peak = max(s.peak, float64(last.of[p].peak-before.of[p].resident)/float64(records))
	}
	s.countFaults(before, last)
	cpu := func(p *process) float64 { return after.of[p].cpu - before.of[p].cpu }
	s.leaderCPU = cpu(c.leader)
	s.followerCPU = max(cpu(c.followers[0]), cpu(c.followers[1]))
	s.gatewayCPU = cpu(c.gateway)
	return s, nil
}

// watchNewcomer starts a second gateway, which gets load too once it is ready.
func (b *bench) watchNewcomer(ctx context.Context, c importCluster, records int, s *importSample) error {
	before, err := c.readAfter(ctx, 0)
	if err != nil {
		return err
	}
	flags := slices.Concat(c.gateway.flags, []string{"--node-name", "gateway2"})
	gateway, seconds, err := b.timeStart(ctx, records, flags)
	if err != nil {
		return err
	}
	defer gateway.stop()
	s.newcomer = seconds
	if _, err := steadyLoad(1).run(ctx, []*process{gateway}, check().want); err != nil {
		return err
	}
	own, err1 := infoNumber(ctx, gateway.addr, "fallbacks")
	after, err2 := c.readAfter(ctx, 0)
	s.fallbacks += own
	s.countFaults(before, after)
	return errors.Join(err1, err2)
}

func (s *importSample) countFaults(before, after reading) {
	for p, now := range after.of {
		s.lapses += now.lapses - before.of[p].lapses
		s.fallbacks += now.fallbacks - before.of[p].fallbacks
	}
}

// timeStart starts a node or a gateway, and returns the seconds until it is ready and has all records.
func (b *bench) timeStart(ctx context.Context, records int, flags []string) (*process, float64, error) {
	began := time.Now()
	p, err := b.start(ctx, rlserver, flags...)
	if err != nil {
		return nil, 0, err
	}
	if err := p.waitForStatus(ctx, "ready", "yes"); err != nil {
		return nil, 0, err
	}
	err = p.waitForRecords(ctx, records)
	return p, time.Since(began).Seconds(), err
}

// waitForRecords waits until the process has that number of records.
func (p *process) waitForRecords(ctx context.Context, records int) error {
	line := fmt.Sprintf("\nclient_records:%d\r", records)
	return p.waitFor(ctx, func(r reply) bool { return strings.Contains(r.text, line) }, "INFO")
}
