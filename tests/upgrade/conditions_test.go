package upgrade_test

import (
	"strings"
	"syscall"
	"time"
)

// releasedConditions returns the names and conditions of policies for 0.2.0, which compares addresses as text.
func releasedConditions() []string {
	return []string{
		"any",
		"client4 CLIENT 192.0.2.1",
		"client6 CLIENT 2001:db8:1::1",
		"client64 CLIENT 2001:db8:2::/64",
		"client-range CLIENT 198.51.100.0/24",
		"exact4 ATTR address 192.0.2.2",
		"exact6 ATTR address 2001:db8:3::1",
		"exact64 ATTR address 2001:db8::/64",
		"upper ATTR address 2001:DB8:4::A",
		"mapped ATTR address ::ffff:192.0.2.3",
		"zone ATTR address fe80::1%eth0",
		"zeros ATTR address 010.0.0.1",
		"no-range ATTR address 10.0.0.0/33",
		"host-bits ATTR address 172.16.0.9/24",
		"range ATTR address 203.0.113.0/24",
		"range6 ATTR address 2001:db8:5::/48",
		"pattern ATTR address 10.1.2.*",
		"pattern-short ATTR address 10.1.*",
		"pattern-one ATTR address 10.2.0.?",
		"pattern6 ATTR address 2001:db8:6:*::/64",
		"pattern-in-range ATTR address 203.0.113.1*",
		"peer ATTR peer 192.0.2.4",
		"two ATTR address 192.0.2.2 ATTR plan two",
		"tier-address TIER 192.0.2.5",

		// In 0.2.0, only the name decides between these.
		"tie-a ATTR plan early",
		"tie-b ATTR address 192.0.2.6",
		"tie-c ATTR address 2001:db8:7::/64",
		"tie-d ATTR peer 192.0.2.7",
		"tie-e ATTR plan late",
		"tie-f ATTR address 192.0.2.8",
		"tie-g ATTR address 192.0.2.9 ATTR plan pair",
		"tie-h ATTR address 192.0.2.9 ATTR peer 192.0.2.10",

		"login ENDPOINT /login",
		"login-address ENDPOINT /login ATTR address 192.0.2.2",
		"user ENDPOINT /users/*",
		"users ENDPOINT /users/**",
		"per-address ENDPOINT /shared PER address",
		"per-both ENDPOINT /both PER client,address",
	}
}

// conditionCase is a request, the policy that decides it in 0.2.0, and the one that does now if it is another.
// The request is the arguments of RL.CHECK, or "proxy", an address and a path for forward-auth.
type conditionCase struct{ request, was, now string }

func conditionCases() []conditionCase {
	return []conditionCase{
		{"alice", "any", ""},
		{"192.0.2.1", "client4", ""},
		{"192.0.2.11", "any", ""},
		{"192.0.2.1 ATTR address 192.0.2.2", "client4", ""},
		{"2001:db8:1::1", "client6", ""},
		{"2001:db8:2::/64", "client64", ""},
		{"198.51.100.0/24", "client-range", ""},
		{"a ATTR address 192.0.2.2", "exact4", ""},
		{"a ATTR address 192.0.2.2:80", "any", ""},
		{"a ATTR address 2001:db8:3::1", "exact6", ""},
		{"a ATTR address 2001:db8:3::/64", "any", ""},
		{"a ATTR address 2001:db8::/64", "exact64", ""},
		{"a ATTR address 2001:DB8:4::A", "upper", ""},
		{"a ATTR address ::ffff:192.0.2.3", "mapped", ""},
		{"a ATTR address fe80::1%eth0", "zone", ""},
		{"a ATTR address 010.0.0.1", "zeros", ""},
		{"a ATTR address 10.0.0.0/33", "no-range", ""},
		{"a ATTR address 10.0.0.0", "any", ""},
		{"a ATTR address 10.0.0.1", "any", ""},
		{"a ATTR address 172.16.0.9/24", "host-bits", ""},
		{"a ATTR address 203.0.113.0/24", "range", ""},
		{"a ATTR address 203.0.112.0/23", "any", ""},
		{"a ATTR address 10.1.2.3", "pattern", ""},
		{"a ATTR address 10.1.2.text", "pattern", ""},
		{"a ATTR address 10.1.20.3", "pattern-short", ""},
		{"a ATTR address 10.2.0.7", "pattern-one", ""},
		{"a ATTR address 10.2.0.77", "any", ""},
		{"a ATTR peer 192.0.2.4", "peer", ""},
		{"a ATTR address 192.0.2.4", "any", ""},
		{"a ATTR address 192.0.2.2 ATTR plan two", "two", ""},
		{"a TIER 192.0.2.5", "tier-address", ""},
		{"a TIER ::ffff:192.0.2.5", "any", ""},

		{"a ATTR address 192.0.2.6 ATTR plan early", "tie-a", ""},
		{"a ATTR address 192.0.2.6 ATTR plan late", "tie-b", ""},
		{"a ATTR address 2001:db8:7::/64 ATTR plan early", "tie-a", ""},
		{"a ATTR address 2001:db8:7::/64 ATTR plan late", "tie-c", ""},
		{"a ATTR address 2001:db8:7::/64 ATTR peer 192.0.2.7", "tie-c", ""},
		{"a ATTR address 192.0.2.8 ATTR peer 192.0.2.7", "tie-d", ""},
		{"a ATTR address 192.0.2.8 ATTR plan late", "tie-e", ""},
		{"a ATTR address 192.0.2.9 ATTR peer 192.0.2.10 ATTR plan pair", "tie-g", ""},

		{"a ENDPOINT /login", "login", ""},
		{"a ENDPOINT /logins", "any", ""},
		{"a ENDPOINT /login ATTR address 192.0.2.2", "login-address", ""},
		{"a ENDPOINT /users/7", "user", ""},
		{"a ENDPOINT /users/7/posts", "users", ""},
		{"a ENDPOINT /shared ATTR address 192.0.2.20", "per-address", ""},
		{"b ENDPOINT /shared ATTR address 192.0.2.20", "per-address", ""},
		{"a ENDPOINT /shared ATTR address ::ffff:192.0.2.20", "per-address", ""},
		{"a ENDPOINT /shared ATTR address 2001:db8:8::1", "per-address", ""},
		{"a ENDPOINT /shared ATTR address 2001:db8:8::2", "per-address", ""},
		{"a ENDPOINT /both ATTR address 192.0.2.20", "per-both", ""},

		{"proxy 192.0.2.1 /", "client4", ""},
		{"proxy ::ffff:192.0.2.2 /", "exact4", ""},
		{"proxy 2001:db8:2::7 /", "client64", ""},
		{"proxy 2001:db8::7 /", "exact64", ""},
		{"proxy 2001:db8:6:1::7 /", "pattern6", ""},
		{"proxy 10.1.2.3 /", "pattern", ""},
		{"proxy 192.0.2.21 //login", "login", ""},
		{"proxy 192.0.2.20 /shared", "per-address", ""},
		{"proxy 2001:db8:8::1 /shared", "per-address", ""},
		{"proxy 2001:db8:8::2 /shared", "per-address", ""},

		// Each of these has a client of its own, because it leaves its old bucket.
		{"198.51.100.7", "any", "client-range"},
		{"2001:db8:2::7", "any", "client64"},
		{"::ffff:192.0.2.1", "any", "client4"},
		{"c ATTR address 203.0.113.7", "any", "range"},
		{"d ATTR address 203.0.113.17", "pattern-in-range", "range"},
		{"e ATTR address 203.0.113.128/25", "pattern-in-range", "range"},
		{"f ATTR address 2001:db8::7", "any", "exact64"},
		{"g ATTR address 2001:db8:4:0::a", "any", "upper"},
		{"h ATTR address 192.0.2.3", "any", "mapped"},
		{"proxy 203.0.113.7 /", "any", "range"},
		{"proxy 2001:db8:5:1::7 /", "any", "range6"},
		{"proxy 2001:db8:3::1 /", "any", "exact6"},
		{"proxy 2001:db8:1::1 /", "any", "client6"},
	}
}

// writeConditions stores policies whose conditions 0.2.0 compares as text, and charges their buckets. The current
// code must go on deciding as that release does, except that ranges and other spellings of an address match.
// Where several policies now apply together, the script has their answer, and the stored counts are in [before].
func writeConditions(w writer) {
	w.t.Helper()
	c := newProcesses(w.t, w.release, 1)
	c.start(c.nodes...)
	for _, words := range releasedConditions() {
		c.tell("RL.POLICY.SET %s LIMIT 100 WINDOW %s", words, window)
	}
	for _, row := range conditionCases() {
		c.change([]step{{row.fullRequest(), having("policy=%s", row.was)}})
	}
	s := &script{always: c.listed("POLICY", "*"), nodes: c.describeNodes()}
	c.stop(syscall.SIGTERM, c.nodes...)
	s.time = time.Now()
	folder := c.copyDirectories()

	c.start(c.nodes...)
	for _, row := range conditionCases() {
		next := c.record(row.fullRequest(), "policy", "remaining")
		if row.now != "" {
			next.reply = having("policy=%s remaining=99", row.now)
		}
		s.changes = append(s.changes, next)
	}
	w.write(folder, s)
}

func (row conditionCase) fullRequest() string {
	if strings.HasPrefix(row.request, "proxy ") {
		return row.request
	}
	return "RL.CHECK " + row.request
}
