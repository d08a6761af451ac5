package main

import (
	"context"
	"fmt"
	"os/exec"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"
)

// The rows get sharedRate requests per second, which is half or twice their limit.
const (
	sharedRate   = 5000
	underLabel   = "at half the limit"
	overLabel    = "at twice the limit"
	sharedWindow = time.Second
)

func gatewayRows() []row {
	large := stack{nodes: 8, gateways: 50, crowded: true}
	shared := func(label string, limit int) row {
		r := limited(label, large, fmt.Sprintf("everybody LIMIT %d WINDOW %s PER -", limit, sharedWindow))
		r.sharedLimit = limit
		return r
	}
	under, over := shared(underLabel, 2*sharedRate), shared(overLabel, sharedRate/2)
	return []row{under, under.prefetched(), over, over.prefetched()}
}

// gateways measures how a large cluster shares a single bucket for everybody. It reports no times, because so many
// processes overload a small machine.
//
// Two figures bracket the share of the requests that reaches the bucket's owner, and both include prefetches and
// returned units. The packets can be too few, because a busy gateway sends several requests in one. The ratio of
// bytes can be too high, because such packets also save bytes without PREFETCH.
func (b *bench) gateways(ctx context.Context, rows []row) (string, error) {
	if _, err := exec.LookPath("ss"); err != nil {
		return "", fmt.Errorf("%w\nInstall the package iproute2", err)
	}
	r, rows, err := b.newRateRun(ctx, rows)
	if err != nil {
		return "", err
	}
	// The rows of one program follow each other, because so many processes take long to start.
	slices.SortStableFunc(rows, func(a, b row) int { return strings.Compare(string(b.software), string(a.software)) })
	var targets []*target
	for _, row := range rows {
		targets = append(targets, &target{row: row, load: load{pipeline: 1, rate: sharedRate}})
	}
	err = b.alternate(ctx, targets, r.sharedTurn)
	return b.keysLine("possible") + r.notes + sharedTable(targets), err
}

// sharedTurn sends the load of t to a full bucket, and counts what its owner receives.
func (r *rateRun) sharedTurn(ctx context.Context, t *target) (sample, error) {
	d := &r.current
	if err := r.deploy(ctx, d, t.row); err != nil {
		return sample{}, err
	}
	if err := wait(ctx, sharedWindow); err != nil { // the bucket refills
		return sample{}, err
	}
	before, err := readReceived(ctx, d.nodes)
	if err != nil {
		return sample{}, err
	}
	o := r.order(t)
	o.MayDeny = t.sharedLimit < sharedRate
	s, err := d.measure(ctx, o, r.passTime())
	if err != nil {
		return s, err
	}
	after, err := readReceived(ctx, d.nodes)
	for i := range after { // only the owner hears from most gateways
		s.cost.packets = max(s.cost.packets, fromGateways(after[i].packets, before[i].packets, len(d.gateways)))
		s.cost.bytes = max(s.cost.bytes, fromGateways(after[i].bytes, before[i].bytes, len(d.gateways)))
	}
	return s, err
}

// fromGateways returns what a node would have received if all gateways were like the median one. That leaves out Raft's
// messages, and the reports of the few gateways that subscribe to this node.
func fromGateways(after, before tally, gateways int) float64 {
	growth := make([]int64, gateways) // for those that have no connection
	for conn, n := range after {
		growth = append(growth, n-before[conn])
	}
	slices.Sort(growth)
	return float64(gateways) * float64(growth[len(growth)-1-gateways/2])
}

// received is what each connection to the bus of a node has brought. A busy gateway sends several requests in a packet.
type received struct{ packets, bytes tally }

func readReceived(ctx context.Context, nodes []*process) (all []received, err error) {
	for _, p := range nodes {
		text, err := output(ctx, "", "ss", "-tinHO", "state", "established", "src", p.flag("--bus-addr"))
		if err != nil {
			return nil, err
		}
		all = append(all, received{parseSockets(text, "data_segs_in"), parseSockets(text, "bytes_received")})
	}
	return all, nil
}

// parseSockets returns a counter from the output of ss, whose fourth field is the address of the other side.
func parseSockets(text, counter string) tally {
	counts := tally{}
	for _, match := range regexp.MustCompile(`(?m)^(?:\S+ +){3}(\S+).* `+counter+`:(\d+)`).FindAllStringSubmatch(text, -1) {
		counts[match[1]], _ = strconv.ParseInt(match[2], 10, 64) // it has only digits
	}
	return counts
}

// passed returns the allowed requests as a percentage of all that a full bucket with this limit may allow.
func (s sample) passed(limit int) float64 {
	available := float64(limit) * (1 + s.seconds/sharedWindow.Seconds())
	return 100 * (s.requests - float64(s.latency.Denied)) / available
}

func sharedTable(targets []*target) string {
	packets := medianOf("packets to the owner per request", func(s sample) float64 { return s.cost.packets / s.requests })
	bytes := column{"bytes × without PREFETCH", func(t *target) string {
		plain := lookup(targets, t.software, strings.TrimSuffix(t.label, prefetchSuffix))
		return ratioOf(func(s sample) float64 { return s.cost.bytes / s.requests }, t, plain)
	}}
	passed := column{"allowed, % of the limit", func(t *target) string {
		if t.sharedLimit > sharedRate {
			return none
		}
		return spread(t.each(func(s sample) float64 { return s.passed(t.sharedLimit) }))
	}}
	return tabulate("one bucket, "+commas(sharedRate)+" requests/s", targets, packets, bytes, passed, fallbackColumn())
}
