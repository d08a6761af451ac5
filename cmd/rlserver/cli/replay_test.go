package cli

import (
	"encoding/json"
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/rlserver/rlserver/internal/testing/servertest"
)

func replayedLine(more string) string {
	return `{"ts":1769850000.5,"ip":"10.0.0.1","method":"GET","url":"/LOGIN"` + more + "}\n"
}

// enterReplayFolder changes to a folder with a log, policies and clients.
func enterReplayFolder(t *testing.T) {
	t.Helper()
	t.Chdir(t.TempDir())
	for name, text := range map[string]string{
		"log": replayedLine(`,"key":"secret-1","x_forwarded_for":"192.0.2.1"`) +
			replayedLine(`,"key":"Bearer secret-2"`) + replayedLine(`,"user":"acme"`) + replayedLine(`,"plan":"pro"`),
		"limits.yaml": "policies: [{name: login, limit: 1, window: 1h, endpoint: /login}, " +
			"{name: pro, limit: 9, window: 1h, tier: pro, scope: plans}]",
		"clients.csv": "client,tier,api_key\nacme,pro,secret-1\nacme,pro,secret-2\n",
		"none.yaml":   "policies: []",
	} {
		if err := os.WriteFile(name, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
}

func replayWith(t *testing.T, args, stdin string) (stdout, stderr string, code int) {
	t.Helper()
	var out, errs strings.Builder
	p := Process{Stdin: strings.NewReader(stdin), Stdout: &out, Stderr: &errs}
	code = Run(t.Context(), strings.Fields("replay "+args), p)
	return out.String(), errs.String(), code
}

func TestReplayFlags(t *testing.T) {
	enterReplayFolder(t)
	for flags, want := range map[string]struct {
		denied, pro float64
		warning     string
	}{
		"":                      {3, 0, ""},
		"--paths exact":         {0, 0, ""},
		"--trusted 10.0.0.0/8":  {2, 0, ""},
		"--trusted ::1":         {3, 0, "--trusted has no effect"},
		"--field tier=plan":     {3, 1, ""},
		"--field api_key=key":   {1, 0, "each API key counts as a client"},
		"--clients clients.csv": {3, 0, "no request belongs to a record"},

		"--clients clients.csv --field api_key=key":                     {2, 2, ""},
		"--clients clients.csv --field client=user":                     {2, 1, ""},
		"--clients clients.csv --field api_key=key --field client=user": {2, 2, ""}, // the name gets no plan
	} {
		stdout, stderr, _ := replayWith(t, "--json --policies limits.yaml log "+flags, "")
		var got struct {
			Requests, Skipped, Denied any
			Policies                  []map[string]any
		}
		if err := json.Unmarshal([]byte(stdout), &got); err != nil {
			t.Fatal(flags, err, stderr)
		}
		if got.Requests != 4.0 || got.Skipped != 0.0 || got.Denied != want.denied ||
			got.Policies[1]["requests"] != want.pro || got.Policies[1]["denied_clients"] != 0.0 {
			t.Errorf("%s: got %+v, want %+v", flags, got, want)
		}
		if !strings.Contains(stderr, want.warning) || want.warning == "" && stderr != "" {
			t.Errorf("%s: got %q, want %q", flags, stderr, want.warning)
		}
	}
}

func TestReplayErrors(t *testing.T) {
	enterReplayFolder(t)
	for args, want := range map[string]string{
		"limits.yaml":                        "limits.yaml has no request in a known format",
		"missing":                            "missing: no such file",
		".":                                  "clients.csv has no request in a known format",
		"log ./log":                          "./log is given twice",
		"--policies - -":                     "only one file can come from standard input",
		"--policies none.yaml log":           "none.yaml has no policies",
		"--policies a --policies b log":      "want exactly one file",
		"--html log":                         `ends in .html, got "log"`,
		"--html missing/a.html log":          "--html: ",
		"--paths strict":                     `loose or exact, got "strict"`,
		"--top 0":                            "at least 1, got 0",
		"--trusted ::1,x":                    `ranges, got "x"`,
		"--field key=a":                      "api_key, tier or attr.NAME",
		"--field attr.host=a":                "write host=a",
		"--field tier=a --field tier=b":      "tier is given twice",
		"--field api_key=a --field client=A": "the key would be shown",
	} {
		if stdout, stderr, code := replayWith(t, args, ""); code != 1 || stdout != "" || !strings.Contains(stderr, want) {
			t.Errorf("%s: exit %d with %q, want %q", args, code, stdout+stderr, want)
		}
	}
}

func TestReplayKeepsTextAndSecrets(t *testing.T) {
	enterReplayFolder(t)
	const hostile = `<script>\u001b[2J\u009b\u202e`
	log := "\x1b[2J\u009b<script>\n" + replayedLine(`,"path":"/%zz`+hostile+`"`) +
		replayedLine(`,"path":"/%1b`+hostile+`?token=secret"`) + replayedLine(`,"path":"a?token=secret"`) +
		strings.Repeat(replayedLine(`,"user":"`+hostile+`"`)+replayedLine(`,"key":"secret"`), 2)
	for _, flags := range []string{"", "--json", "--policies limits.yaml", "--field api_key=key"} {
		for _, log := range []string{log, replayedLine(`,"path":"a?token=secret"`) + log} {
			stdout, stderr, _ := replayWith(t, "--html a.html --field client=user "+flags, log)
			raw, err := os.ReadFile("a.html")
			page := string(raw)
			if all := stdout + stderr + page; strings.ContainsAny(all, "\x1b\u009b\u202e") || strings.Contains(all, "secret") {
				t.Errorf("%s: got %q", flags, stdout+stderr)
			}
			if err != nil || strings.Contains(page, "<script") || !strings.Contains(page, "<td>&lt;script&gt;") ||
				!strings.Contains(page, `height="100.0%"`) {
				t.Errorf("%s: got %v, %s", flags, err, page)
			}
		}
	}
}

func TestReplayProgress(t *testing.T) {
	var out strings.Builder
	log := strings.NewReader(strings.Repeat("192.0.2.1 - - [1769850000.5] \"GET /\"\n", 1<<16))
	Run(t.Context(), []string{"replay"}, Process{
		Stdin: log, Stdout: &out, Stderr: &out, isTerminal: func(stream any) bool { return stream == &out },
	})
	if want := "replayed 65536 requests, up to 2026-01-31 09:00:00 UTC\r\x1b[Kperiod"; !strings.Contains(out.String(), want) {
		t.Errorf("got %q, want %q", &out, want)
	}
}

func TestReplayReadsPathAndQuery(t *testing.T) {
	limits := servertest.WriteFile(t, "limits.yaml",
		"policies: [{name: p, limit: 1, window: 1h, endpoint: /r/*, per: [path.1, query.q]}]")
	const w3c = "#Fields: date time c-ip cs-method cs-uri-stem cs-uri-query\n"
	for format, want := range map[string]string{
		`192.0.2.1 - - [31/Jan/2026:09:00:00 +0000] "GET %s?%s HTTP/1.1" 200 1`:     "1 denied, 1 refused, <nil>",
		`{"ts":1769850000,"ip":"192.0.2.1","method":"GET","uri":"%s","args":"%s"}`:  "1 denied, 1 refused, <nil>",
		w3c + "2026-01-31 09:00:00 192.0.2.1 GET %s %s":                             "1 denied, 1 refused, <nil>",
		`{"ts":1769850000,"ip":"192.0.2.1","method":"GET","uri":"%s","other":"%s"}`: "3 denied, 0 refused, no request has a query; see --field",
	} {
		var log strings.Builder
		for _, target := range []string{"/r/a?q=1", "/r/a?q=2", "/r/b?q=1", "/R/A?q=%31", "/r/a?q=1&q=2"} {
			path, query, _ := strings.Cut(target, "?")
			fmt.Fprintf(&log, format+"\n", path, query+"&x=unread")
		}
		stdout, stderr, _ := replayWith(t, "--json - --policies "+limits, log.String())
		var report struct {
			Denied, Refused int
			Policies        []map[string]any
		}
		if err := json.Unmarshal([]byte(stdout), &report); err != nil || strings.Contains(stdout+stderr, "unread") {
			t.Fatal(err, stdout, stderr)
		}
		if got := fmt.Sprintf("%d denied, %d refused, %v", report.Denied, report.Refused, report.Policies[0]["cannot_replay"]); got != want {
			t.Errorf("%s: got %s, want %s", format, got, want)
		}
	}
}

func TestReplayShowsWhoTakesACeiling(t *testing.T) {
	var log strings.Builder
	for second := range 300 {
		for turn := range 25 {
			host := 1
			if turn == second%25 {
				host = 2 + second%50
			}
			fmt.Fprintf(&log, `{"ts":%d.%02d,"ip":"192.0.2.%d","method":"GET","url":"/"}`+"\n", 1769850000+second, 4*turn, host)
		}
	}
	for fair, want := range map[string]string{
		"":               "denied clients 31 ",
		", fair: client": "denied clients 1 (2.0%)",
		", fair: team":   `no request has its FAIR "team"`,
	} {
		limits := servertest.WriteFile(t, "limits.yaml", "policies: [{name: backend, per: [], limit: 600, window: 1m"+fair+"}]")
		stdout, stderr, code := replayWith(t, "- --policies "+limits, log.String())
		if text := strings.Join(strings.Fields(stdout), " "); code != 0 || !strings.Contains(text, want) || !strings.Contains(text, "BY 192.0.2.1 7200 ") {
			t.Errorf("with %q, want %q:\n%s%s", fair, want, stdout, stderr)
		}
	}
}
