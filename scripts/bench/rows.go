package main

import (
	"crypto/sha1"
	_ "embed"
	"encoding/hex"
	"strings"
)

// row is a server and a request to measure. Each row gets its own server process, so the keys of
// one row cannot affect another.
type row struct {
	software software
	label    string
	flags    []string      // for the server
	setup    []string      // a command to send once after the start
	command  []string      // contains anyKey
	want     []string      // how each line of a reply that allows the request begins; with a front, its headers
	counter  string        // an INFO field whose growth each sample records
	extra    extraPolicies // in the suite conditions
	job      job           // in the suite wide
	policies []string      // the arguments of each RL.POLICY.SET, separated by spaces

	// Only in the suites rates, gateways and setup:
	stack       stack
	sharedLimit int // per second, if the only policy has one bucket for everybody
}

func (r row) name() string {
	if r.job.text != "" && r.software == rlserver {
		return r.label
	}
	return string(r.software) + " " + r.label
}

// wantDecision matches the reply of RL.ALLOW and gcra.lua if the request is allowed.
func wantDecision() []string { return []string{"*5\r", ":1\r", ":", ":", ":", ":"} }

// anyLimit is between 100 and 199, so a call mostly has another limit than the one before it.
const anyLimit = "1##"

// allow returns a row with anyLimit in the given number of seconds. With a window of a day,
// a bucket needs 7 minutes to regain one unit, so no key is deleted during a suite.
func allow(seconds string) row {
	return row{software: rlserver, label: "RL.ALLOW", command: []string{"RL.ALLOW", anyKey, anyLimit, seconds}, want: wantDecision()}
}

func check() row {
	return row{
		software: rlserver, label: "RL.CHECK", command: []string{"RL.CHECK", anyKey},
		setup: []string{"RL.POLICY.SET", "all", "LIMIT", "100", "WINDOW", "1d"},
		want:  wantPolicy("all\r"),
	}
}

// visitorCheck returns a row with what a proxy sends. One policy limits the client, and one its address on that route.
func visitorCheck() row {
	return row{
		software: rlserver, label: "RL.CHECK, two limits", want: wantPolicy(""),
		command:  []string{"RL.CHECK", anyKey, "ADDRESS", "10.1##.1##.1##", "URI", "GET /api/v1/orders/######?page=2"},
		policies: []string{"all LIMIT 100 WINDOW 1d", "orders LIMIT 200 WINDOW 1d ENDPOINT /api/v1/orders/* PER address"},
	}
}

// wantPolicy matches the reply of RL.CHECK if a policy whose name begins with prefix allows the request.
func wantPolicy(prefix string) []string {
	return []string{"*10\r", ":1\r", ":", ":", ":", ":", "$", prefix, ":", ":", ":", ":"}
}

func incr(s software) row {
	return row{software: s, label: "INCR", command: []string{"INCR", anyKey}, want: []string{":"}}
}

// increx returns a row for the limiter of Redis. Its reply ends with the increment, which is 0 for
// a denial.
func increx(seconds string) row {
	return row{
		software: redis, label: "INCREX", want: []string{"*2\r", ":", ":1\r"},
		command: []string{"INCREX", anyKey, "BYINT", "1", "UBOUND", anyLimit, "EX", seconds},
	}
}

//go:embed gcra.lua
var gcra string

func lua() row {
	sum := sha1.Sum([]byte(gcra)) // EVALSHA identifies a script by its SHA-1
	return row{
		software: redis, label: "Lua limiter", setup: []string{"SCRIPT", "LOAD", gcra}, want: wantDecision(),
		command: []string{"EVALSHA", hex.EncodeToString(sum[:]), "1", anyKey, anyLimit, "86400000"},
	}
}

// withFlags returns r with server flags that also appear in its name.
func (r row) withFlags(flags ...string) row {
	r.flags, r.label = flags, r.label+", "+strings.Join(flags, " ")
	return r
}

// selectRows returns the rows that --rows matches.
func (o *options) selectRows(all []row) (rows []row) {
	for _, r := range all {
		if o.only.MatchString(r.name()) {
			rows = append(rows, o.withBaseline(r)...)
		}
	}
	return rows
}

// withBaseline returns r. With --baseline, a row of rlserver is followed by a copy for the baseline.
func (o *options) withBaseline(r row) []row {
	if r.software != rlserver || o.programs[baseline] == "" {
		return []row{r}
	}
	other := r
	other.software = baseline
	return []row{r, other}
}
