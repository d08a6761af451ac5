package rlserver

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/rlserver/rlserver/internal/testing/servertest"
	"github.com/rlserver/rlserver/internal/testing/servertest/leaks"
	"github.com/rlserver/rlserver/limit"
	"github.com/rlserver/rlserver/node"
	"github.com/rlserver/rlserver/policy"
	"github.com/rlserver/rlserver/tests/transports"
)

const (
	anyPort = "127.0.0.1:0"
	year    = 365 * 24 * time.Hour
)

var tenPerYear = Limit{Units: 10, Window: year}

func noError(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func startServer(t *testing.T, options Options) *Server {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	var platform node.Platform
	if servertest.Network(t) != nil {
		sockets := servertest.SocketsOf(t)
		platform = node.Platform{Listen: sockets.Listen, Dial: sockets.Dial, Boottime: servertest.Boottime}
	}
	s, err := startOn(ctx, options, platform)
	noError(t, err)
	t.Cleanup(func() { noError(t, s.Close()) })
	return s
}

// clusterFlags returns the flags of members and gateways. They make a missing reply an error.
func clusterFlags(t *testing.T, more ...string) []string {
	t.Helper()
	secret := servertest.WriteFile(t, "secret", "the secret of all gateways")
	return append(more, "--gateway-secret-file="+secret, "--on-error=error")
}

func memberFlags(t *testing.T, name, findCluster string) []string {
	t.Helper()
	secret := servertest.WriteFile(t, "secret", "the secret of all members")
	return clusterFlags(t, "--cluster-secret-file="+secret, "--node-name="+name, "--bus-addr="+anyPort, findCluster)
}

func startMember(t *testing.T, name, findCluster string) *Server {
	t.Helper()
	return startServer(t, Options{Dir: t.TempDir(), Flags: memberFlags(t, name, findCluster)})
}

func startGateway(t *testing.T, member *Server) *Server {
	t.Helper()
	return startServer(t, Options{Addr: anyPort, HTTPAddr: anyPort, Flags: clusterFlags(t, "--role=gateway", "--join="+member.BusAddr())})
}

func expectRemaining(t *testing.T, s *Server, key string, want int64) {
	t.Helper()
	if d, err := s.Allow(t.Context(), key, tenPerYear); err != nil || d.Remaining != want || d.Source != SourceOwner {
		t.Fatalf("%s: got %+v, %v; want %d remaining", key, d, err, want)
	}
}

func TestThreeMembersAndAGateway(t *testing.T) {
	leaks.Check(t)
	servertest.Simulate(t, func(t *testing.T) {
		leaks.CheckFiles(t)
		a := startMember(t, "a", "--bootstrap-expect=1")
		b, c := startMember(t, "b", "--join="+a.BusAddr()), startMember(t, "c", "--join="+a.BusAddr())
		gateway := startGateway(t, b)
		slots := transports.ServeRedcon(t, a.Handler(AccessAdmin, nil))
		servertest.Eventually(t, "c owns slots", func() bool { return strings.Contains(transports.RESP(t, slots, "RL.SLOT.LIST"), " c ") })

		_, err := c.SetPolicy(t.Context(), policy.Policy{Name: "p", Limit: 10, Window: int64(year)})
		noError(t, err)
		if _, err := gateway.DeletePolicy(t.Context(), "p"); err == nil || !strings.Contains(err.Error(), "send this to a member") {
			t.Errorf("a change on a gateway: %v", err)
		}
		for i, s := range []*Server{a, b, c, gateway} {
			servertest.Eventually(t, "the policy arrives", func() bool { return len(s.Policies()) == 1 })
			for key := range 30 {
				expectRemaining(t, s, fmt.Sprint(key), int64(9-i))
				if d, err := s.Check(t.Context(), Request{Client: fmt.Sprint(key)}); err != nil || d.Remaining != int64(9-i) {
					t.Fatalf("server %d, client %d: %+v, %v", i, key, d, err)
				}
			}
		}
		noError(t, c.Close())
		for key := range 30 {
			expectRemaining(t, a, fmt.Sprint(key), 5)
		}
	})
}

// A gateway knows the records, also behind a redcon handler, but changes none.
func TestRecordsOnAGateway(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T) {
		member, ctx := startMember(t, "a", "--bootstrap-expect=1"), t.Context()
		gateway := startGateway(t, member)
		_, err := member.SetPolicy(ctx, policy.Policy{Name: "quota", Tier: "pro", Limit: 5, Months: 12, Algorithm: limit.FixedWindow})
		noError(t, err)
		key, err := policy.HashKey([]byte("secret"))
		noError(t, err)
		_, err = member.SetRecord(ctx, policy.RecordChange{Name: "acme", Tier: new("pro"), AddKeys: []policy.KeyHash{key}})
		noError(t, err)
		servertest.Eventually(t, "the gateway has the record", func() bool { _, ok := gateway.Record("acme"); return ok })
		if d, err := gateway.Check(ctx, Request{Client: "visitor", APIKey: "secret"}, Cost(3)); err != nil || d.Remaining != 2 {
			t.Errorf("got %+v, %v", d, err)
		}
		_, refusal := gateway.DeletePolicy(ctx, "quota")
		if _, err := gateway.DeleteRecord(ctx, "acme"); err == nil || err.Error() != refusal.Error() {
			t.Errorf("got %v, want %v", err, refusal)
		}

		admin := transports.ServeRedcon(t, gateway.Handler(AccessAdmin, nil))
		user := transports.ServeRedcon(t, member.Handler(AccessDecide, nil))
		for _, test := range []struct{ addr, command, want string }{
			{admin, "RL.REFUND visitor 1 POLICY quota APIKEY secret", "1 3"},
			{admin, "RL.INSPECT visitor POLICY quota APIKEY secret", "key acme"},
			{admin, "RL.CLIENT.LIST", "0 name acme"},
			{admin, "RL.CLIENT.SET acme TIER free", refusal.Error()},
			{admin, "RL.GRANT acme 1 POLICY quota", refusal.Error()},
			{user, "RL.CHECK visitor APIKEY secret", "1 5 2 0"},
			{user, "RL.CLIENT.GET acme", "tier pro"},
			{user, "RL.CLIENT.SET acme TIER free", "NOPERM"},
		} {
			if got := transports.RESP(t, test.addr, test.command); !strings.Contains(got, test.want) {
				t.Errorf("%s: got %q, want %q", test.command, got, test.want)
			}
		}
	})
}

// A follower learns of a change some time after the leader has confirmed it.
func TestGrantOnAFollowerSeesTheLatestChanges(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T) {
		leader := startMember(t, "a", "--bootstrap-expect=1")
		follower := startServer(t, Options{Dir: t.TempDir(), Addr: anyPort, Flags: memberFlags(t, "b", "--join="+leader.BusAddr())})
		entrances := map[string]func(name string) time.Time{
			"embedded": func(name string) time.Time {
				_, end, err := follower.Grant(t.Context(), name, name, 50)
				noError(t, err)
				return end
			},
			"resp": func(name string) time.Time {
				reply := transports.RESP(t, follower.Addr(), fmt.Sprintf("RL.GRANT %s 50 POLICY %[1]s", name))
				ms, err := strconv.ParseInt(strings.TrimPrefix(reply, "0 "), 10, 64)
				noError(t, err)
				return time.UnixMilli(ms)
			},
		}
		for entrance, grant := range entrances {
			for round := range 5 {
				name := fmt.Sprint(entrance, round)
				_, err := leader.SetPolicy(t.Context(), policy.Policy{Name: name, Limit: 100, Months: 1, Algorithm: limit.FixedWindow})
				noError(t, err)
				_, err = leader.SetRecord(t.Context(), policy.RecordChange{Name: name, Anchor: new("2026-01-15")})
				noError(t, err)
				if end := grant(name).UTC(); end.Day() != 15 {
					t.Errorf("the grant of %s ends at %s, want the 15th", name, end)
				}
			}
		}
		if _, _, err := follower.Grant(t.Context(), "c", "unknown", 1); !errors.Is(err, ErrInvalid) {
			t.Errorf("a grant in an unknown policy: got %v, want ErrInvalid", err)
		}
	})
}
