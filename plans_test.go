package rlserver

import (
	"fmt"
	"regexp"
	"strings"
	"sync"
	"testing"

	"github.com/rlserver/rlserver/internal/testing/servertest"
	"github.com/rlserver/rlserver/tests/transports"
)

const monthly = " WINDOW 1mo ALGO fixed-window"

// send sends a command to the follower, whose reply must have the wanted text.
func (e *entrances) send(t *testing.T, command, want string) {
	t.Helper()
	if got := transports.RESP(t, e.follower.Addr(), command); strings.HasPrefix(got, "ERR") || !strings.Contains(got, want) {
		t.Errorf("%s: got %s, want %s", command, got, want)
	}
}

// call is like send, for a request to the admin server.
func (e *entrances) call(t *testing.T, request, want string) {
	t.Helper()
	if refused, got := e.request(t, &operation{http: request}); refused || !strings.Contains(got, want) {
		t.Errorf("%s: got %s, want %s", request, got, want)
	}
}

func TestCountGoesOnInAnotherPlan(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T) {
		e := startEntrances(t)
		e.send(t, "RL.POLICY.SET pro TIER pro LIMIT 1000 OVERAGE 500"+monthly, "")
		e.send(t, "RL.CLIENT.SET acme TIER pro", "")
		e.send(t, "RL.CHECK acme COST 1200", "")
		e.send(t, "RL.CHECK bob TIER pro COST 1200", "")
		e.call(t, `PUT /v1/policies/free {"tier": "free", "limit": 100, "window": "1mo", "algo": "fixed-window"}`, "")

		e.send(t, "RL.CLIENT.SET acme TIER free", "")
		e.send(t, "RL.USAGE acme", "limit 100 used 1200 remaining 0")
		e.send(t, "RL.USAGE acme", "over 200") // the bill stays
		e.send(t, "RL.USAGE bob TIER free", "limit 100 used 1200 remaining 0")
		e.send(t, "RL.USAGE bob ALL", "policy pro limit 1000 used 1200")

		e.send(t, "RL.GRANT acme 7 POLICY free", "")
		e.call(t, `PUT /admin/policies/acme {"limit": 2000, "window": "1mo", "algo": "fixed-window"}`, "")
		e.send(t, "RL.USAGE acme", "limit 2007 used 1200")

		// A shadow cannot share the bucket, and pro would leave its count behind.
		shadow := "RL.POLICY.SET pro TIER pro LIMIT 1000 MODE shadow" + monthly
		if got := transports.RESP(t, e.follower.Addr(), shadow); !strings.Contains(got, "BUCKET pro-2") {
			t.Errorf("%s: got %s", shadow, got)
		}
		e.send(t, shadow+" BUCKET pro-2", "")
		e.send(t, "RL.CHECK bob TIER pro COST 5", "")
		e.send(t, "RL.POLICY.SET pro TIER pro LIMIT 5000"+monthly, "")
		e.send(t, "RL.USAGE bob TIER pro", "limit 5000 used 1200")
	})
}

func TestCountGoesOnAfterRenaming(t *testing.T) {
	file := func(name string, limit int) string {
		return fmt.Sprintf(` {"policies": [{"name": "%s-day", "limit": %d, "window": "1d", "algo": "fixed-window"}, `+
			`{"name": "%[1]s-month", "limit": 9000, "window": "1mo", "algo": "fixed-window", "endpoint": "/x"}]}`, name, limit)
	}
	servertest.Simulate(t, func(t *testing.T) {
		e := startEntrances(t)
		e.call(t, "PUT /v1/policies"+file("old", 1000), "")
		e.send(t, "RL.CHECK acme COST 900", "")
		e.send(t, "RL.CHECK acme COST 90 ENDPOINT /x", "")
		before := transports.RESP(t, e.follower.Addr(), "RL.USAGE acme ALL")

		e.call(t, "PUT /v1/policies?dry_run=true"+file("new", 2000), "BUCKET old-day")
		e.call(t, "PUT /v1/policies"+file("new", 2000), "BUCKET old-month")
		e.call(t, "PUT /v1/policies"+file("new", 2000), "[\n]")
		for _, used := range regexp.MustCompile(`used \d+`).FindAllString(before, -1) {
			e.send(t, "RL.USAGE acme ALL", used)
		}
	})
}

func TestPlansWrittenAtOnceShareTheirCounts(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T) {
		e := startEntrances(t)
		var writers sync.WaitGroup
		for i, node := range []*Server{e.leader, e.follower, e.leader, e.follower} {
			writers.Go(func() {
				transports.RESP(t, node.Addr(), fmt.Sprintf("RL.POLICY.SET p%d TIER t%[1]d LIMIT 9", i)+monthly)
			})
		}
		writers.Wait()
		e.send(t, "RL.POLICY.SET rate TIER other LIMIT 9 WINDOW 1s", "") // the follower has seen all writes after its own
		e.send(t, "RL.CHECK c TIER t0 COST 5", "")
		for i := range 4 {
			e.send(t, fmt.Sprint("RL.USAGE c TIER t", i), "used 5")
		}
	})
}
