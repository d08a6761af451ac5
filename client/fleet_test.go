package client_test

import (
	"flag"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redis/rueidis"

	"github.com/rlserver/rlserver/client"
	"github.com/rlserver/rlserver/internal/testing/servertest"
)

var fleetTime = flag.Duration("fleet", 2*time.Second, "duration of each load test")

// load describes a load test in which many goroutines call Allow for one key.
type load struct {
	clients []*client.Client // assigned to the goroutines round-robin
	callers int
	every   time.Duration // interval between the calls of one goroutine
	limit   client.Limit
	options []client.Option
}

// outcome counts the allowed and denied requests of a load test by Source.
type outcome struct {
	allowed, denied [client.FellBack + 1]atomic.Int64
	took            time.Duration
}

func total(counts *[client.FellBack + 1]atomic.Int64) (n int64) {
	for i := range counts {
		n += counts[i].Load()
	}
	return n
}

func (l load) run(t *testing.T, key string) *outcome {
	t.Helper()
	var o outcome
	var running sync.WaitGroup
	began := time.Now()
	for i := range l.callers {
		running.Go(func() {
			tick := time.NewTicker(l.every)
			defer tick.Stop()
			for time.Since(began) < *fleetTime {
				d, err := l.clients[i%len(l.clients)].Allow(t.Context(), key, l.limit, l.options...)
				switch {
				case err != nil:
					t.Error(err)
					return
				case d.Allowed:
					o.allowed[d.Source].Add(d.Granted)
				default:
					o.denied[d.Source].Add(1)
				}
				<-tick.C
			}
		})
	}
	running.Wait()
	o.took = time.Since(began)
	return &o
}

// expectWithin checks that 70% to 100% of the limit was allowed and that no fallback decided.
func (o *outcome) expectWithin(t *testing.T, limit client.Limit) {
	t.Helper()
	passed := total(&o.allowed)
	most := float64(limit.Units) * (1 + o.took.Seconds()/limit.Window.Seconds())
	if t.Logf("%d passed of %.0f", passed, most); float64(passed) > most || float64(passed) < 0.7*most {
		t.Errorf("%d allowed in %s, want close to but at most %.0f", passed, o.took, most)
	}
	if fallbacks := o.allowed[client.FellBack].Load() + o.denied[client.FellBack].Load(); fallbacks > 0 {
		t.Errorf("%d decisions came from a fallback", fallbacks)
	}
}

// TestFleet checks that a limit holds when 50 clients send ten times its rate to three nodes. The
// nodes use --on-error closed, so a node that stalls on a busy machine cannot cause extra requests
// to be allowed.
func TestFleet(t *testing.T) {
	servertest.Long(t)
	t.Parallel()
	nodes := newCluster(t, "--on-error", "closed")
	for _, mode := range []struct {
		name    string
		denials int
		options []client.Option
	}{
		{"no denial cache", -1, nil},
		{"denial cache", 0, nil},
		{"prefetch", 0, []client.Option{client.Prefetch()}},
	} {
		t.Run(mode.name, func(t *testing.T) {
			t.Parallel()
			l := load{callers: 50, every: 50 * time.Millisecond, limit: client.PerSecond(100), options: mode.options}
			for i := range l.callers {
				l.clients = append(l.clients, newClient(t, client.Options{Addrs: []string{nodes[i%3].addr}, MaxDenials: mode.denials}))
			}
			l.run(t, mode.name).expectWithin(t, l.limit)
		})
	}
}

// TestDenialsCostNoRoundTrip floods one key and checks that most denials come from the cache.
func TestDenialsCostNoRoundTrip(t *testing.T) {
	t.Parallel()
	s := newServer(t)
	for _, flood := range []struct {
		clients int
		every   time.Duration
	}{
		{1, 50 * time.Millisecond}, // requests arrive at 100 times the limit's rate
		{50, 5 * time.Millisecond}, // requests arrive at 1,000 times the limit's rate
	} {
		t.Run(fmt.Sprint(flood.clients), func(t *testing.T) {
			t.Parallel()
			// One unit refills in 100 ms, much longer than a round trip even on a busy machine.
			l := load{callers: 50, every: flood.every, limit: client.PerSecond(10)}
			for range flood.clients {
				l.clients = append(l.clients, newClient(t, client.Options{Addrs: []string{s.addr}}))
			}
			o := l.run(t, fmt.Sprint("flood", flood.clients))
			o.expectWithin(t, l.limit)
			// Each client asks the server once or twice per refilled unit. Each goroutine may also
			// ask once before the first denial is cached. That is at most a tenth of all denials.
			asked, all := o.denied[client.Counted].Load(), total(&o.denied)
			most := 2*float64(flood.clients)*float64(l.limit.Units)*(1+o.took.Seconds()) + float64(l.callers)
			t.Logf("%.1f%% of %d denials cost no round trip", 100-100*float64(asked)/float64(all), all)
			if float64(asked) > most {
				t.Errorf("%d denials cost a round trip, want at most %.0f", asked, most)
			}
		})
	}
}

// TestPrefetchSavesRoundTrips checks that Prefetch needs at most one round trip per five calls for
// a key used at half its limit.
func TestPrefetchSavesRoundTrips(t *testing.T) {
	t.Parallel()
	s := newServer(t)
	limit := client.PerSecond(100)
	c := newClient(t, client.Options{Addrs: []string{s.addr}})
	o := load{
		clients: []*client.Client{c}, callers: 1, every: 20 * time.Millisecond,
		limit: limit, options: []client.Option{client.Prefetch()},
	}.run(t, "ahead")
	calls := total(&o.allowed)
	if denied := total(&o.denied); denied > 0 {
		t.Errorf("%d of %d calls at half the limit were denied", denied, calls)
	}
	// Close refunds the unused units, so the statistics below include that round trip.
	c.Close()
	stats := commandStats(t, rueidis.ClientOption{InitAddress: []string{s.addr}, DisableCache: true})
	trips := int64(0)
	for line := range strings.Lines(stats) {
		var n int64
		if _, err := fmt.Sscanf(line, "cmdstat_rl.allow:calls=%d", &n); err == nil {
			trips += n
		}
		if _, err := fmt.Sscanf(line, "cmdstat_rl.refund:calls=%d", &n); err == nil {
			trips += n
		}
	}
	if t.Logf("%d round trips for %d calls", trips, calls); trips == 0 || 5*trips > calls {
		t.Errorf("%d round trips for %d calls", trips, calls)
	}
}

// commandStats returns the server's INFO commandstats.
func commandStats(t *testing.T, options rueidis.ClientOption) string {
	t.Helper()
	conn, err := rueidis.NewClient(options)
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	stats, err := conn.Do(t.Context(), conn.B().Info().Section("commandstats").Build()).ToString()
	if err != nil {
		t.Fatal(err)
	}
	return stats
}
