package cli

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/rlserver/rlserver/cmd/rlserver/cli/replay"
)

// replayOf writes files into a new folder, and returns the report of a replay there.
func replayOf(t *testing.T, args string, files map[string]string) (report replay.Report) {
	t.Helper()
	t.Chdir(t.TempDir())
	for name, text := range files {
		if err := os.MkdirAll(filepath.Dir(name), 0o700); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(name, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	stdout, stderr, _ := replayWith(t, "--json "+args, "")
	if err := json.Unmarshal([]byte(stdout), &report); err != nil {
		t.Errorf("replay %s: %v: %s", args, err, stderr)
	}
	return report
}

func warns(report replay.Report, text string) bool {
	return strings.Contains(strings.Join(report.Warnings, "\n"), text)
}

func TestReplayFindsOneLayoutForAFile(t *testing.T) {
	const (
		named, byAddress = "shop.example 198.51.100.1;", "203.0.113.10 198.51.100.2;203.0.113.10 198.51.100.3;"
		hosts            = "198.51.100.1 198.51.100.2 198.51.100.3"
	)
	for _, c := range []struct {
		starts, flags, visitors string
		doubt                   bool
	}{
		{starts: named + byAddress, visitors: hosts},
		{starts: byAddress + named, visitors: hosts},
		{starts: byAddress + named, flags: "--trusted 10.0.0.0/8", visitors: hosts},
		{starts: strings.Repeat(byAddress, 2000) + named, visitors: hosts},
		{starts: "[2001:db8::1] 198.51.100.2;- 198.51.100.3;" + named + named, visitors: hosts},
		{starts: named + "10.0.0.9 198.51.100.2;10.0.0.9 198.51.100.3, 10.0.0.2", flags: "--trusted 10.0.0.2", visitors: hosts},

		// X-Forwarded-For comes first, and one visitor sends a name in it.
		{starts: "x 10.0.0.1;192.0.2.1 10.0.0.1;192.0.2.2 10.0.0.1", visitors: "10.0.0.1 192.0.2.1 192.0.2.2"},
		{starts: "192.0.2.1 198.51.100.1;- 192.0.2.2", visitors: "192.0.2.1 192.0.2.2"},
		{starts: "192.0.2.1 198.51.100.1", flags: "--trusted 198.51.100.1", visitors: "192.0.2.1"},

		// Nothing tells for sure, or only a line that comes too late.
		{starts: "shop.example 10.0.0.1;203.0.113.10 10.0.0.2;203.0.113.10 10.0.0.3", visitors: "10.0.0.1 10.0.0.2 10.0.0.3", doubt: true},
		{starts: byAddress, visitors: "203.0.113.10", doubt: true},
		{starts: strings.Repeat(byAddress, 30_000) + named, visitors: "198.51.100.1 203.0.113.10", doubt: true},
	} {
		var log strings.Builder
		for start := range strings.SplitSeq(strings.TrimSuffix(c.starts, ";"), ";") {
			log.WriteString(start + ` - - [31/Jan/2026:09:00:00 +0000] "GET / HTTP/1.1" 200 5` + "\n")
		}
		report := replayOf(t, c.flags+" log", map[string]string{"log": log.String()})
		var visitors []string
		for _, row := range report.BusiestClients {
			visitors = append(visitors, row.Client)
		}
		slices.Sort(visitors)
		if strings.Join(visitors, " ") != c.visitors || warns(report, "--log-format") != c.doubt ||
			report.Requests != int64(strings.Count(log.String(), "\n")) {
			t.Errorf("%.100s: got %d requests of %v, and %q", c.starts, report.Requests, visitors, report.Warnings)
		}
	}
}

func TestReplayReadsEveryJSONObject(t *testing.T) {
	const (
		one      = `{"ts":1769850000,"ip":"198.51.100.1","request":"GET /","agent":"a}{\"b\\","h":{"a":[{}]}}`
		short    = `{"ts":1769850000,"ip":"198.51.100.1","request":"GET /"}`
		indented = "  {\n    \"ts\": 1769850000,\n    \"ip\": \"198.51.100.1\",\n    \"request\": \"GET /\"\n  }"
	)
	for name, c := range map[string]struct {
		log                     string
		requests, skipped, line int64 // the line is the first that was skipped
	}{
		"Firehose":           {one + one, 2, 0, 0},
		"Firehose, long":     {strings.Repeat(one, 30_000), 30_000, 0, 0},
		"spaces and lines":   {"\ufeff" + one + " " + one + "\r\n" + one + one + "\r\n", 4, 0, 0},
		"an array":           {"[" + one + "," + one + "]\n", 2, 0, 0},
		"a long array":       {"[" + strings.Repeat(one+", ", 30_000) + one + "]", 30_001, 0, 0},
		"an array in lines":  {"[" + one + ",\n" + one + "]\n[]\n", 2, 0, 0},
		"an indented array":  {"[\r\n" + indented + ",\r\n" + indented + "\r\n]\r\nbad", 2, 1, 13},
		"no request":         {one + "\n" + one + `{"ts":1769850000}` + one, 3, 1, 2},
		"a cut line":         {`{"ts":1769850000,` + "\n" + one + "\n" + `{"ts":"` + "\n" + one, 2, 2, 1},
		"a cut array":        {"[" + one + "," + one[:30], 1, 1, 1},
		"damage in the line": {one + one[:strings.Index(one, "a}")] + short + short, 1, 1, 1},
		"after a prefix":     {one + "\nweb | " + one + one, 1, 1, 2},
	} {
		report := replayOf(t, "log", map[string]string{"log": c.log})
		if report.Requests != c.requests || report.Skipped != c.skipped || c.line > 0 && report.FirstSkipped.Line != c.line {
			t.Errorf("%s: got %+v, first skipped at %v", name, report.Summary, report.FirstSkipped)
		}
	}
}

func TestReplayWarnsOfALineThatItCuts(t *testing.T) {
	const line = `192.0.2.7 - - [31/Jan/2026:09:00:00 +0000] "GET / HTTP/1.1" 200 5`
	report := replayOf(t, "log", map[string]string{"log": line + "\n" + strings.Repeat(line, 20_000)})
	if !warns(report, "log:2 is longer than 1 MiB") {
		t.Errorf("got %q", report.Warnings)
	}
}

// One request begins in each second, and is answered after 2 to 40 seconds. The log is in the order of the answers.
func TestReplayCountsARequestAtItsStart(t *testing.T) {
	const (
		columns = "#Fields: date time c-ip cs-method cs-uri-stem time-taken\n"
		alb     = `h2 END app/lb/1 192.0.2.7:5000 10.0.0.9:80 0.000 SECONDS 0.000 200 200 0 5 "GET https://a:443/ HTTP/2.0" ` +
			`"a \" - - - \"\" \"\" \"\" 0 2026-01-01T00:00:00.000000Z" c TLSv1.3 arn:a "Root=1-2" "a" "-" 0 START`
	)
	for name, c := range map[string]struct{ head, line, flags string }{
		"ALB":                {line: alb + ` "forward" "-" "-" "10.0.0.9:80" "200" "-" "-" TID_1`},
		"ALB, fewer fields":  {line: alb},
		"ALB as JSON":        {line: `{"time":"END","request_creation_time":"START","client_ip":"192.0.2.7","request":"GET /"}`},
		"CloudFront":         {head: columns, line: "DAY\tCLOCK\t192.0.2.7\tGET\t/\tSECONDS"},
		"CloudFront as JSON": {line: `{"date":"DAY","time":"CLOCK","c-ip":"192.0.2.7","request":"GET /","time-taken":"SECONDS"}`},
		"IIS":                {head: columns, line: "DAY CLOCK 192.0.2.7 GET / MILLIS"},
		"Tomcat":             {head: columns, line: "DAY CLOCK 192.0.2.7 GET / SECONDS"},
		"Caddy":              {line: `{"ts":UNIX,"request":{"remote_ip":"192.0.2.7","method":"GET","uri":"/"},"duration":SECONDS}`},
		"nginx":              {line: `{"msec":"UNIX","remote_addr":"192.0.2.7","request":"GET /","request_time":SECONDS}`},
		"nginx as text":      {line: "UNIX|192.0.2.7|GET /|SECONDS", flags: "--log-format $msec|$remote_addr|$request|$request_time"},
		"a named start":      {line: `{"t":"START","ip":"192.0.2.7","request":"GET /","request_time":SECONDS}`, flags: "--field time=t"},
		"an unknown unit":    {line: `{"time":"START","ip":"192.0.2.7","request":"GET /","request_time":MILLIS}`},
	} {
		var lines []string
		first := time.Date(2026, 1, 31, 23, 55, 0, 0, time.UTC)
		for i := range 600 {
			start := first.Add(time.Duration(i) * time.Second)
			took := 2*time.Second + time.Duration(i*i*7919%38_000)*time.Millisecond
			end := start.Add(took)
			const iso = "2006-01-02T15:04:05.000000Z"
			lines = append(lines, end.Format(iso)+strings.NewReplacer(
				"START", start.Format(iso), "END", end.Format(iso), "UNIX", fmt.Sprintf("%.3f", float64(end.UnixMilli())/1e3),
				"DAY", end.Format(time.DateOnly), "CLOCK", end.Format(time.TimeOnly),
				"SECONDS", fmt.Sprintf("%.3f", took.Seconds()), "MILLIS", fmt.Sprint(took.Milliseconds()),
			).Replace(c.line))
		}
		slices.Sort(lines)
		log := c.head
		for _, line := range lines {
			log += line[strings.Index(line, "Z")+1:] + "\n"
		}
		files := map[string]string{"log": log, "limits.yaml": "policies: [{name: p, limit: 2, window: 1s}]"}
		if report := replayOf(t, "--policies limits.yaml log "+c.flags, files); report.Requests != 600 || report.Denied != 0 {
			t.Errorf("%s: %d of %d requests are denied", name, report.Denied, report.Requests)
		}
	}
}

const (
	albStart = `http 2026-01-31T09:00:00.000000Z app/lb/1 192.0.2.7:5000 - -1 -1 -1 400 - 0 5 `
	albLine  = albStart + `"GET http://a.example:80/ HTTP/1.1" "-" - -` + "\n"
)

func TestReplaySkipsAFileOfBadRequests(t *testing.T) {
	for _, bad := range []string{
		albStart + `"- http://a.example:80- -" "-" - -`,
		`192.0.2.7 - - [31/Jan/2026:09:00:00 +0000] "-" 408 0`,
		`192.0.2.7:5000 [31/Jan/2026:09:00:00.000] in in/<NOSRV> -1/-1/-1/-1/0 400 0 - - PR-- 1/1/0/0/0 0/0 "<BADREQ>"`,
		`{"ts":1769850000,"ip":"192.0.2.7","request":""}`,
	} {
		for _, args := range []string{"a.log b.log", "b.log a.log"} {
			report := replayOf(t, args, map[string]string{"a.log": albLine, "b.log": bad})
			if report.Requests != 1 || report.Skipped != 1 || report.FirstSkipped.File != "b.log" || warns(report, "b.log") {
				t.Errorf("%s: got %+v", bad, report.Summary)
			}
		}
		if _, stderr, code := replayWith(t, "b.log", ""); code != 1 || !strings.Contains(stderr, "b.log has no request") {
			t.Errorf("%s alone: exit %d with %q", bad, code, stderr)
		}
	}
}

func TestReplayOfAFolder(t *testing.T) {
	files := map[string]string{"logs/.DS_Store": "x", "logs/30/a": "", "logs/30/b": "", "none/.keep": ""}
	for i := range 40 {
		files[fmt.Sprint("logs/31/", i)] = albLine
	}
	report := replayOf(t, "--field tier=plan logs", files)
	if report.Requests != 40 || !warns(report, "logs/30/a is empty (other files like it: 1)") ||
		!warns(report, `no request has a value in the field "plan" (other files like it: 39)`) {
		t.Errorf("got %+v", report.Summary)
	}
	for args, want := range map[string]string{"none": "the folder none has no files", "logs logs/31/7": "7 is given twice"} {
		if _, stderr, code := replayWith(t, args, ""); code != 1 || !strings.Contains(stderr, want) {
			t.Errorf("%s: exit %d with %q", args, code, stderr)
		}
	}
}

func TestReplayReadsW3CValues(t *testing.T) {
	const (
		columns  = "#Fields: date time c-ip cs-method cs-uri-stem cs(User-Agent)\n2026-01-31 09:00:00 192.0.2.7 "
		policies = `policies: [{name: p, limit: 1, window: 1h, endpoint: %q, attr: {agent: %q}}]`
	)
	tabs := func(values string) string {
		head, line, _ := strings.Cut(columns+values, "\n")
		return head + "\n" + strings.ReplaceAll(line, " ", "\t")
	}
	for _, c := range []struct{ log, path, agent string }{
		{columns + `GET /a "curl 8"`, "/a", "curl 8"},
		{columns + `"GET"  "/a b" "curl ""8"" x"`, "/a%20b", `curl "8" x`},
		{tabs(`"GET" "/a" `) + `"curl 8"`, "/a", "curl 8"},
		{columns + `GET /a curl+"8`, "/a", `curl+"8`},
		{tabs("GET /caf%25C3%25A9 curl%208"), "/café", "curl 8"},
		{tabs("GET /caf%C3%A9/a%2520b %22a%22"), "/café/a%20b", `"a"`},
		{tabs("GET /100%2525 a"), "/100%25", "a"},
		{columns + "GET /a%2520b a", "/a%2520b", "a"},
		{
			`{"date":"2026-01-31","time":"09:00:00","x-edge-location":"A1","c-ip":"192.0.2.7","cs-method":"GET",` +
				`"cs-uri-stem":"/caf%25C3%25A9","cs(User-Agent)":"curl%208"}`, "/café", "curl 8",
		},
	} {
		files := map[string]string{"log": c.log, "limits.yaml": fmt.Sprintf(policies, c.path, c.agent)}
		report := replayOf(t, "--policies limits.yaml --field attr.agent=cs(User-Agent) log", files)
		if len(report.Policies) != 1 || report.Policies[0].Requests != 1 {
			t.Errorf("%s: the policy did not apply; got %+v", c.log, report)
		}
	}
}
