package decide_test

import (
	"encoding/hex"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/rlserver/rlserver/decide"
	"github.com/rlserver/rlserver/decide/owner"
	"github.com/rlserver/rlserver/policy"
	"github.com/rlserver/rlserver/resp"
	"github.com/rlserver/rlserver/state"
	"github.com/rlserver/rlserver/tests/memcluster"
)

const (
	firstGateway = 3
	gateways     = 4
	opGiveBack   = 2
	perMonth     = "ALGO fixed-window WINDOW 1mo"
	// untilNextMonth is the time from memcluster.Start, which is on October 4, to November 1.
	untilNextMonth = 28 * 24 * 3600 * second
)

// teams is a cluster of three members and four gateways, whose messages wait for the next round trip. Clients
// belong to member 0, and the team to member 1.
type teams struct {
	*memcluster.Cluster

	t         *testing.T
	team      string
	inFlight  []*memcluster.Message
	giveBacks []*memcluster.Message // they wait for deliverGiveBacks
}

func newTeams(t *testing.T) *teams {
	t.Helper()
	c := &teams{team: nameOn(1, "team")}
	c.Cluster = memcluster.New(t, memcluster.Options{Members: firstGateway, Gateways: gateways, OnError: policy.OnErrorOpen})
	c.Link = func(m *memcluster.Message) {
		if m.Request[0] == opGiveBack {
			c.giveBacks = append(c.giveBacks, m)
		} else {
			c.inFlight = append(c.inFlight, m)
		}
	}
	return c
}

// restart empties the cluster, and sets the policies "own" for each client, and "team", with the given words.
func (c *teams) restart(t *testing.T, own, team string) {
	t.Helper()
	c.t, c.Clock, c.inFlight, c.giveBacks = t, &memcluster.ManualClock{}, nil, nil
	c.Restart()
	c.Nodes[0].MustSend("RL.POLICY.SET own SCOPE own "+own, "RL.POLICY.SET team SCOPE team PER team "+team)
}

// nameOn is memcluster.KeyOn for three members.
func nameOn(member int, prefix string) string {
	for i := 0; ; i++ {
		if name := fmt.Sprintf("%s-%d", prefix, i); int(state.Slot([]byte(name)))%firstGateway == member {
			return name
		}
	}
}

func (c *teams) check(client string) string {
	return fmt.Sprintf("RL.CHECK %s ATTR team %s", nameOn(0, client), c.team)
}

// start sends a pipeline to a node, whose messages then wait in c.inFlight.
func (c *teams) start(node int, lines ...string) *resp.Session {
	s := c.Nodes[node].Connect(2)
	if _, status := memcluster.Exchange(s, []byte(strings.Join(lines, "\r\n")+"\r\n"), c.Now()); status != resp.StatusWait {
		c.t.Fatalf("%s has asked no owner", lines[0])
	}
	return s
}

// deliver delivers messages until none but give-backs are left, and returns the number of round trips.
func (c *teams) deliver() (trips int) {
	for ; len(c.inFlight) > 0; trips++ {
		round := c.inFlight
		c.inFlight = nil
		for _, m := range round {
			m.Deliver()
		}
	}
	return trips
}

func (c *teams) deliverGiveBacks() {
	for _, m := range c.giveBacks {
		m.Deliver()
	}
	c.giveBacks = nil
}

func (c *teams) replies(s *resp.Session) string {
	out, _ := memcluster.Exchange(s, nil, c.Now())
	return memcluster.Show(c.t, out)
}

// ask sends one request through a node, and checks the beginning of its reply.
func (c *teams) ask(node int, line, want string) (trips int) {
	c.t.Helper()
	s := c.start(node, line)
	trips = c.deliver()
	if got := c.replies(s); !strings.HasPrefix(got, want) {
		c.t.Fatalf("%s: %s, want %s", line, got, want)
	}
	return trips
}

// expectUsed checks the units that the team has used, and that no give-back was lost.
func (c *teams) expectUsed(want int64) {
	c.t.Helper()
	inspect := "RL.INSPECT x POLICY team ATTR team " + c.team
	got := numberAfter(c.Nodes[1], inspect, "burst", 0) - numberAfter(c.Nodes[1], inspect, "remaining", 0)
	if lost := lostGiveBacks(c.Cluster); got != want || lost > 0 {
		c.t.Errorf("the team has used %d units, want %d; %d give-backs were lost", got, want, lost)
	}
}

// A check with three owners takes one round trip, and one more for each owner that must be careful.
func TestRoundTrips(t *testing.T) {
	c := newTeams(t)
	const ample = "LIMIT 1000 WINDOW 1h"
	sharer := func(words string) func(*teams) {
		return func(c *teams) {
			c.Nodes[0].MustSend("RL.POLICY.SET gold TIER gold SCOPE team PER team BUCKET team LIMIT 2000 " + words)
		}
	}
	for name, test := range map[string]struct {
		team, options string
		before        func(*teams)
		trips         int
	}{
		"token bucket":   {team: ample, trips: 1},
		"sliding log":    {team: ample + " ALGO sliding-log", trips: 1},
		"sliding window": {team: ample + " ALGO sliding-window", trips: 1},
		"one second":     {team: "LIMIT 1000 WINDOW 1s ALGO fixed-window", trips: 1},
		"month":          {team: "LIMIT 1000 " + perMonth, trips: 1},
		"shared month":   {team: "LIMIT 1000 " + perMonth, before: sharer(perMonth), trips: 1},
		"most of a month": {team: "LIMIT 1000 " + perMonth, trips: 1, before: func(c *teams) {
			c.ask(1, c.check("other")+" COST 900", "[1 ")
		}},
		"near the limit": {team: ample, trips: 2, before: func(c *teams) { c.ask(1, c.check("other")+" COST 993", "[1 ") }},
		"high cost":      {team: ample, options: " COST 126", trips: 2},
		"leaky bucket":   {team: ample + " ALGO leaky-bucket", trips: 2},
		"penalty":        {team: ample + " PENALTY 1m", trips: 2},
		"shared rate":    {team: ample, before: sharer("WINDOW 1h"), trips: 2},
		"end of a month": {team: "LIMIT 1000 " + perMonth, before: func(c *teams) { c.Advance(untilNextMonth - 2*second) }, trips: 2},
		"end of a sliding window": {team: ample + " ALGO sliding-window", trips: 2, before: func(c *teams) {
			c.Advance(3598 * second)
		}},
		"new limit": {team: ample, trips: 2, before: func(c *teams) {
			c.ask(1, c.check("other"), "[1 ")
			c.Nodes[0].MustSend("RL.POLICY.SET team SCOPE team PER team LIMIT 2000 WINDOW 1h")
		}},
		"reservation of another": {team: ample, trips: 2, before: func(c *teams) { c.ask(1, c.check("other")+" ID a", "[1 ") }},
		"request ID":             {team: ample, options: " ID a", trips: 4},
		"after a denial": {team: ample, trips: 4, before: func(c *teams) {
			c.ask(firstGateway, c.check("other")+" COST 1001", "[0 ")
			c.Advance(4 * second)
		}},
		"long after a denial": {team: ample, trips: 1, before: func(c *teams) {
			c.ask(firstGateway, c.check("other")+" COST 1001", "[0 ")
			c.Advance(5 * second)
		}},
		"after a move": {team: ample, trips: 4, before: func(c *teams) {
			c.ask(firstGateway, c.check("other"), "[1 ")
			c.Nodes[firstGateway].Ownership.Version++
		}},
	} {
		t.Run(name, func(t *testing.T) {
			c.restart(t, "LIMIT 100000 WINDOW 1h", test.team)
			if test.before != nil {
				test.before(c)
			}
			c.Nodes[0].MustSend("RL.POLICY.SET firm SCOPE firm PER firm LIMIT 100000 WINDOW 1h")
			sent := c.Forwarded.Load()
			trips := c.ask(firstGateway, c.check("client")+" ATTR firm "+nameOn(2, "firm")+test.options, "[1 ")
			if messages := int(c.Forwarded.Load() - sent); trips != test.trips || messages != 2+trips {
				t.Errorf("%d round trips with %d messages, want %d with %d", trips, messages, test.trips, 2+test.trips)
			}
		})
	}
}

// Envoy's descriptors are charged early too, and a denied call costs nothing.
func TestHitsTakeOneRoundTrip(t *testing.T) {
	c := memcluster.New(t, memcluster.Options{Members: 2, Gateways: 1})
	for _, call := range []struct {
		hitCall
		messages int64
	}{
		{hitCall{[]decide.Hit{hitOn(0, "a", 100, 1), hitOn(1, "b", 100, 1)}, "ok 99, ok 99"}, 2},
		{hitCall{[]decide.Hit{hitOn(0, "a", 100, 1), hitOn(1, "b", 100, 100)}, "ok 99, over 99"}, 3},
		{hitCall{[]decide.Hit{hitOn(0, "a", 100, 1), hitOn(1, "c", 100, 1)}, "ok 98, ok 99"}, 2},
	} {
		sent := c.Forwarded.Load()
		err := c.Nodes[2].ChargeAll(t.Context(), call.hits, policy.OnErrorDefault)
		if got, messages := outcomes(call.hits), c.Forwarded.Load()-sent; err != nil || got != call.want || messages != call.messages {
			t.Errorf("%s, %v after %d messages, want %s after %d", got, err, messages, call.want, call.messages)
		}
	}
}

// An early charge is given back, whatever happens to the team's bucket meanwhile.
func TestDeniedRequestCostsNothing(t *testing.T) {
	c := newTeams(t)
	use := func(c *teams) { c.ask(0, c.check("other")+" ATTR n 3", "[1 ") }
	settle := func(c *teams) {
		c.ask(0, c.check("other")+" ATTR n 9 ID a", "[1 ")
		c.ask(0, c.check("other")+" ATTR n 3 ID a END", "[1 ")
	}
	useSharer := func(c *teams) {
		c.Nodes[0].MustSend("RL.POLICY.SET gold TIER gold SCOPE team PER team BUCKET team COST n LIMIT 2000 " + perMonth)
		c.ask(0, c.check("other")+" ATTR n 3 TIER gold", "[1 ")
	}
	useNextSecond := func(c *teams) {
		c.Advance(second)
		use(c)
	}
	for _, test := range []struct {
		team      string
		meanwhile []func(*teams) // each leaves 3 units used
	}{
		{"WINDOW 1h", []func(*teams){use, settle}},
		{"WINDOW 1h ALGO sliding-window", []func(*teams){use, settle, useNextSecond}},
		{"WINDOW 1s ALGO sliding-log", []func(*teams){use, settle, useNextSecond}},
		{"WINDOW 1s ALGO fixed-window", []func(*teams){use, settle, useNextSecond}},
		{perMonth, []func(*teams){use, settle, useNextSecond, useSharer}},
	} {
		for i, meanwhile := range test.meanwhile {
			t.Run(fmt.Sprint(test.team, " ", i), func(t *testing.T) {
				c.restart(t, "LIMIT 5 WINDOW 1h", "COST n LIMIT 1000 "+test.team)
				c.ask(firstGateway, c.check("client")+" COST 6 ATTR n 50", "[0 5 5 -1 ")
				c.expectUsed(50)
				meanwhile(c)
				c.deliverGiveBacks()
				c.expectUsed(3)
			})
		}
	}
}

// A client floods through all gateways at once, in pipelines and with costs of its choice, and no give-back arrives.
// It holds at most an eighth of the team's units, and once it has been denied, it takes no more.
func TestFloodLeavesTheTeamItsUnits(t *testing.T) {
	c := newTeams(t)
	for _, team := range []string{"WINDOW 1h", "WINDOW 1h ALGO sliding-log", "WINDOW 1h ALGO sliding-window", perMonth} {
		for _, cost := range []int{1, 40, 400} {
			t.Run(fmt.Sprint(team, " ", cost), func(t *testing.T) {
				c.restart(t, "LIMIT 1 WINDOW 1h", "COST n LIMIT 800 "+team)
				flood := func() (allowed int) {
					var sessions []*resp.Session
					for i := range gateways {
						line := fmt.Sprint(c.check("flooder"), " ATTR n ", cost)
						sessions = append(sessions, c.start(firstGateway+i, slices.Repeat([]string{line}, 50)...))
					}
					c.deliver()
					for _, s := range sessions {
						allowed += strings.Count(c.replies(s), "[1 ")
					}
					return allowed
				}
				// All requests of the first wave find the client's one unit available.
				if allowed := flood(); allowed != 1 {
					t.Fatalf("%d requests of the flood have passed", allowed)
				}
				c.ask(2, fmt.Sprint(c.check("colleague"), " ATTR n ", 700-cost), "[1 ")
				c.deliverGiveBacks()
				c.expectUsed(700)

				c.Advance(3 * second)
				if allowed := flood(); allowed > 0 || len(c.giveBacks) > 0 {
					t.Errorf("the second wave has %d allowed requests and %d give-backs", allowed, len(c.giveBacks))
				}
				c.ask(2, c.check("last")+" ATTR n 100", "[1 ")
			})
		}
	}
}

// Nothing is charged for a flood with more requests in flight than an owner keeps records.
func TestLargeFloodIsGivenBack(t *testing.T) {
	c := newTeams(t)
	c.restart(t, "LIMIT 1 WINDOW 1h", "COST n LIMIT 1000000000 "+perMonth)
	pipeline := slices.Repeat([]string{c.check("flooder") + " ATTR n 1 COST 2"}, 50)
	for range 700 {
		c.start(firstGateway, pipeline...)
	}
	c.deliver()
	if len(c.giveBacks) == 0 {
		t.Fatal("nothing was charged early")
	}
	c.deliverGiveBacks()
	c.expectUsed(0)
}

// If the reply of the team's owner is lost, it may have charged early. So the fallback's unit is not charged
// afterwards, as it is after a lost peek.
func TestLostEarlyReplyCountsAtMostOnce(t *testing.T) {
	c := newTeams(t)
	for _, test := range []struct {
		team     string
		executed bool
		used     int64
		unpaid   uint64
	}{
		{"LIMIT 1000", true, 1, 0},
		{"LIMIT 1000", false, 0, 0},
		{"LIMIT 1000 ONERROR closed", true, 0, 0},
		{"LIMIT 5", true, 0, 1},
		{"LIMIT 5", false, 0, 1},
	} {
		c.restart(t, "LIMIT 1000 WINDOW 1h", test.team+" "+perMonth)
		s := c.start(firstGateway, c.check("client"))
		toTeam := c.inFlight[1]
		c.inFlight = c.inFlight[:1]
		if test.executed {
			_, _ = toTeam.Execute(c.Now())
		}
		toTeam.Answer(nil, memcluster.ErrTimedOut)
		c.deliver()
		if got := c.replies(s); !strings.HasSuffix(got, " 2]\n") {
			t.Errorf("%+v: %s, want the fallback", test, got)
		}
		c.deliverGiveBacks()
		c.expectUsed(test.used)
		if unpaid, _ := c.Nodes[firstGateway].DropUnpaid(); unpaid != test.unpaid {
			t.Errorf("%+v: %d units are unpaid", test, unpaid)
		}
	}
}

// If a slot has moved, the check asks only its owner again. The others keep their early charges until it is decided.
func TestMovedSlotKeepsEarlyCharges(t *testing.T) {
	c := newTeams(t)
	for cost, want := range map[string]struct {
		reply string
		used  int64
	}{"1": {"[1 ", 1}, "6": {"[0 ", 0}} {
		c.restart(t, "LIMIT 5 WINDOW 1h", "COST n LIMIT 1000 "+perMonth)
		s := c.start(firstGateway, c.check("client")+" ATTR n 1 COST "+cost)
		c.Down[0] = fmt.Errorf("%w: %w", decide.ErrNotExecuted, owner.ErrNotOwner)
		c.deliver()
		c.Down[0] = nil
		c.Advance(20 * millisecond)
		c.deliver()
		c.expectUsed(1)
		c.deliverGiveBacks()
		c.expectUsed(want.used)
		if got := c.replies(s); !strings.HasPrefix(got, want.reply) {
			t.Errorf("cost %s: %s", cost, got)
		}
	}
}

// An early charge without a reply is undone by its own ID, although a moved slot has given the check a new one.
func TestMovedSlotKeepsTheIDOfALostCharge(t *testing.T) {
	c := newTeams(t)
	c.restart(t, "LIMIT 1000 "+perMonth, "LIMIT 5 "+perMonth)
	s := c.start(firstGateway, c.check("client"))
	toClient, toTeam := c.inFlight[0], c.inFlight[1]
	c.inFlight = nil
	_, _ = toClient.Execute(c.Now())
	toClient.Answer(nil, memcluster.ErrTimedOut)
	toTeam.Answer(nil, fmt.Errorf("%w: %w", decide.ErrNotExecuted, owner.ErrNotOwner))
	c.Advance(20 * millisecond)

	// Another client takes the team's units between the peek and the charge.
	c.inFlight[0].Deliver()
	charge := c.inFlight[1]
	c.inFlight = nil
	c.ask(0, c.check("other")+" COST 5", "[1 ")
	charge.Deliver()
	c.deliverGiveBacks()

	left := numberAfter(c.Nodes[0], "RL.INSPECT "+nameOn(0, "client")+" POLICY own", "remaining", 1000)
	if got := c.replies(s); !strings.HasPrefix(got, "[0 ") || left != 1000 {
		t.Errorf("%s leaves the client %d units, want a denial that costs nothing", got, left)
	}
}

// An early request is a peek with a charge ID. An owner that only peeks is charged in a second round.
func TestEarlyBytes(t *testing.T) {
	c := newTeams(t)
	c.restart(t, "LIMIT 1000 WINDOW 1h", "LIMIT 1000 WINDOW 1h")
	c.start(0, c.check("client"))
	m := c.inFlight[0]
	reply, err := m.Execute(c.Now())
	exchange := hex.EncodeToString(m.Request) + ">" + hex.EncodeToString(reply)
	if !regexp.MustCompile("^011d01.{16}010201.*>02d00fce0f00a038ff$").MatchString(exchange) || err != nil {
		t.Errorf("%s, %v", exchange, err)
	}

	c.restart(t, "LIMIT 1000 WINDOW 1h", "LIMIT 1000 WINDOW 1h")
	c.BeforeExecute = func(request []byte) []byte {
		if request[1] != 0x1d {
			return request
		}
		return slices.Concat([]byte{1, 0x15, 1}, request[12:]) // the peek without its ID
	}
	if trips := c.ask(firstGateway, c.check("client"), "[1 1000 999 "); trips != 3 {
		t.Errorf("%d round trips with owners that only peek", trips)
	}
	c.expectUsed(1)
}
