package cli

import (
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/rlserver/rlserver/admin"
	"github.com/rlserver/rlserver/limit"
	"github.com/rlserver/rlserver/policy"
	"github.com/rlserver/rlserver/report/activity"
)

// hostUsage runs an admin server with two pages for the name "a/b c". The name "broken" has only the first.
// It returns a function that runs `rlserver usage`.
func hostUsage(t *testing.T, first, second []activity.Usage) func(words ...string) outcome {
	t.Helper()
	cfg := adminConfig(&memoryPolicies{view: &policy.View{}})
	cfg.Ops.Buckets = listedBuckets{list: func(name, from string) (page activity.UsagePage, err error) {
		switch {
		case name != "a/b c" && name != "broken":
			return page, fmt.Errorf("%w: %s", activity.ErrNoBuckets, name)
		case from == "":
			return activity.UsagePage{Usage: first, Next: "2"}, nil
		case name == "broken":
			return page, errors.New("node n2 is down")
		}
		return activity.UsagePage{Usage: second}, nil
	}}
	cfg.Access = func(user, _ string) admin.Visitor {
		team := func(name string) bool { return strings.HasPrefix(name, "team:") }
		return map[string]admin.Visitor{
			"": {Role: admin.RoleReader}, "team": {Role: admin.RoleReader, Sees: team}, "app": {Role: admin.RoleUser},
		}[user]
	}
	addr := serveAdmin(t, cfg)
	return func(words ...string) outcome {
		getenv := func(name string) string {
			if strings.Contains(strings.Join(words, " "), "--user") && name == "RLSERVER_CLI_PASSWORD" {
				return "password"
			}
			return ""
		}
		return runIn(t.Context(), Process{LookupEnv: lookupWith(getenv)}, "usage", append(words, "--url", "http://"+addr)...)
	}
}

func usageRow(client string, used int64) activity.Usage {
	return activity.Usage{
		Bucket: client, Client: client, Policy: "pro",
		Limit: 1000, Used: used, Remaining: max(1000-used, 0), ResetMS: 90_000_000, Granted: 5,
	}
}

func TestUsageFormats(t *testing.T) {
	run := hostUsage(t,
		[]activity.Usage{usageRow("=1+1", 801), usageRow("below 80", 799)},
		[]activity.Usage{usageRow("a,\"\x1b[2J\u009b\n\t", 1500), usageRow("\xff", 900)})
	for format, want := range map[string]string{
		"table": `CLIENT      POLICY  LIMIT  USED  SHARE  REMAINING  RESET  GRANTED  OVER  OVERAGE
=1+1        pro     1000   801   80%    199        1d1h   5        -     -
a," [2J     pro     1000   1500  150%   0          1d1h   5        -     -
\xff        pro     1000   900   90%    100        1d1h   5        -     -
`,
		"csv": `client,policy,limit,used,remaining,reset_ms,granted,start,end,over,overage
'=1+1,pro,1000,801,199,90000000,5,,,,
"'a,"" [2J   ",pro,1000,1500,0,90000000,5,,,,
\xff,pro,1000,900,100,90000000,5,,,,
`,
		"json": `{"usage": [
  {"client":"=1+1","policy":"pro","limit":1000,"used":801,"remaining":199,"reset_ms":90000000,"granted":5},
  {"client":"a,\"\u001b[2J\u009b\n\t","policy":"pro","limit":1000,"used":1500,"remaining":0,"reset_ms":90000000,"granted":5},
  {"client":"\\xff","policy":"pro","limit":1000,"used":900,"remaining":100,"reset_ms":90000000,"granted":5}
]}
`,
	} {
		if got := run("a/b c", "--above", "80%", "--format", format); got != (outcome{stdout: want}) {
			t.Errorf("%s: got %+v\nwant %s", format, got, want)
		}
	}
	if got := run("a/b c", "--above", "150.01%", "--format", "json"); got.stdout != "{\"usage\": [\n]}\n" {
		t.Errorf("an empty list: %+v", got)
	}
}

func TestUsageAboveIncludesTheShare(t *testing.T) {
	const most = 2 * limit.MaxUnits // a limit and a grant
	huge := func(client string, used int64) activity.Usage {
		return activity.Usage{Bucket: client, Client: client, Limit: most, Used: used}
	}
	run := hostUsage(t,
		[]activity.Usage{usageRow("one", 1), usageRow("eighty", 800), usageRow("all", 1000)},
		[]activity.Usage{huge("nearly", most-1), huge("huge", most)})
	for above, want := range map[string]string{
		"0%": "one eighty all nearly huge", "80%": "eighty all nearly huge", "80.01%": "all nearly huge",
		"100%": "all huge", "9999.99%": "",
	} {
		var clients []string
		for line := range strings.Lines(run("a/b c", "--above", above, "--format", "csv").stdout) {
			clients = append(clients, strings.Split(line, ",")[0])
		}
		if got := strings.Join(clients[1:], " "); got != want {
			t.Errorf("%s: got %q, want %q", above, got, want)
		}
	}
}

func TestUsageRights(t *testing.T) {
	network := activity.Usage{Bucket: "team:=1", Policy: "nets", Limit: 1, Used: 1}
	run := hostUsage(t, []activity.Usage{usageRow("other", 1), network}, []activity.Usage{usageRow("team:a", 1)})
	if got := run("a/b c", "--user", "team", "--format", "csv"); !strings.HasSuffix(got.stdout, "granted,start,end,over,overage\nteam:a,pro,1000,1,999,90000000,5,,,,\n") {
		t.Errorf("got %+v", got)
	}
	run("a/b c", "--user", "app").expect(t, 1, "", "usage needs the ACL category @read")
}

func TestUsageFailures(t *testing.T) {
	run := hostUsage(t, []activity.Usage{usageRow("alice", 1)}, nil)
	for _, format := range []string{"table", "csv", "json"} {
		got := run("broken", "--format", format)
		got.has(t, 1, "alice", "the list is incomplete", "503: node n2 is down")
		if json.Valid([]byte(got.stdout)) {
			t.Errorf("an incomplete list is valid JSON: %s", got.stdout)
		}
	}
	run("none").expect(t, 1, "", "404: the name has no buckets: none\n")
	run().expect(t, 1, "", "want the name of one policy")
	run("a", "b").expect(t, 1, "", "want the name of one policy")
	run("a", "--above", "0.8").expect(t, 1, "", `--above must be a percentage from 0% to 9999.99%, such as 80% or 99.5%, got "0.8"`)
	run("a", "--format", "xml").expect(t, 1, "", "--format must be table, csv or json")
}
