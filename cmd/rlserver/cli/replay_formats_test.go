package cli

import (
	"fmt"
	"os"
	"strings"
	"testing"
)

// sampleLog writes the same 30 requests with a template.
func sampleLog(template string) string {
	var log strings.Builder
	for i := range 30 {
		log.WriteString(strings.NewReplacer(
			"IP", []string{"192.0.2.7", "2001:db8::7", "192.0.2.7", "198.51.100.1"}[i%4],
			"PATH", []string{"/login", "/a", "/login"}[i%3],
			"HOST", []string{"shop.example", "blog.example"}[i/20],
			"CLOCK", fmt.Sprintf("09:%02d:07", i),
			"AGENT", "web | a[1]: stdout F 1.1.1.1 - - [1769850000] ",
		).Replace(template + "\n"))
	}
	return log.String()
}

func TestReplayFormats(t *testing.T) {
	const (
		combined = `HOST IP - - [31/Jan/2026:CLOCK +0000] "POST PATH HTTP/1.1" 200 5 "-" "AGENT"`
		aws      = `2026-01-31TCLOCK.000000Z lb IP:5000 10.0.0.9:80 0.001 0.002 0.000 200 200 0 5 ` +
			`"POST https://HOST:443PATH?a=b HTTP/1.1" "AGENT" - -`
		haproxy  = `IP:5000 [31/Jan/2026:CLOCK.000] in~ app/s1 0/0/1/1/2 200 5 - - ---- 1/1/0/0/0 0/0 `
		stamp    = "2026-02-01T00:00:00.123456789Z "
		policies = "policies: [{name: login, limit: 2, window: 10m, endpoint: POST /login}, " +
			"{name: blog, limit: 1, window: 1h, scope: hosts, attr: {host: blog.example}}]"
	)
	formats := map[string]struct{ head, line, logFormat string }{
		"combined": {line: combined},
		"Envoy":    {line: `[2026-01-31TCLOCK.000Z] "POST PATH HTTP/2" 200 - 0 5 1 1 "IP" "AGENT" "id" "HOST" "-"`},
		"JSON":     {line: `{"a":"AGENT","time":"2026-01-31TCLOCKZ","ip":"IP","request":"POST PATH","host":"HOST"}`},
		"ALB":      {line: "h2 " + aws + ` arn:aws:a "Root=1-2" "HOST" "-" 0 2026-01-31TCLOCK.000000Z "forward"`},
		"Classic":  {line: aws},
		"HAProxy":  {line: haproxy + `"POST https://HOSTPATH HTTP/2.0"`},
		"captures": {line: haproxy + `{AGENT|} {b} "POST https://HOSTPATH HTTP/2.0"`},
		"CloudFront": {
			head: "#Version: 1.0\n#Fields: date time c-ip cs-method cs(Host) cs-uri-stem x-host-header\n",
			line: "2026-01-31\tCLOCK\tIP\tPOST\td1.cloudfront.net\tPATH\tHOST",
		},
		"IIS": {
			head: "#Software: IIS\n#Date: 2026-01-31 09:00:00\n#Fields: date time c-ip cs-method cs-uri-stem\n",
			line: "#Fields: date time s-ip cs-method cs-uri-stem cs(User-Agent) c-ip cs-host\n" +
				`2026-01-31 CLOCK 10.0.0.9 POST PATH "a+b IP HOST`,
		},
		"bare text": {
			line:      `2026-01-31TCLOCK+00:00 HOST | AGENT | IP | "POST PATH HTTP/1.1"`,
			logFormat: `$time_iso8601 $host | $http_user_agent | $remote_addr | "$request"`,
		},
		"directive": {
			line: `{"a":"IP","b":"31/Jan/2026:CLOCK +0000","log":"POST HOSTPATH"}`,
			logFormat: `log_format mine escape=json '{"a":"$remote_addr","b":"$time_local",'
				'"log":"$request_method $host$request_uri"}';`,
		},
	}
	docker := func(text string) string { return fmt.Sprintf(`{"log":%q,"stream":"stdout","time":"a"}`+"\n", text) }
	wrappers := map[string]func(line string) string{
		"json-file": docker,
		"json-file in parts": func(line string) string {
			return docker(strings.Repeat(" ", 16<<10-9)+line[:9]) + docker(line[9:])
		},
		"CRI in parts": func(line string) string {
			first, rest := line[:strings.Index(line, " ")+1], line[strings.Index(line, " ")+1:]
			return stamp + "stdout P " + first + "\n" + stamp + "stdout F " + rest
		},
	}
	for _, prefix := range []string{
		"", stamp, stamp + "stderr F ", "[pod/web-1/nginx] ", "[pod/web-1/nginx] " + stamp,
		"web-1  | ", "shop_web_1 | " + stamp, "\x1b[36mweb-1  | \x1b[0m", "\x1b[33;1mweb_1 |\x1b[0m ",
		"Feb  1 00:00:00 lb.example nginx: ", "Feb 01 00:00:00 lb haproxy[7]: ", "<134>Feb  1 00:00:00 haproxy[7]: ",
		"2026-02-01T00:00:00.123456+01:00 lb docker/web[7]: ", "2026-02-01T00:00:00+0100 lb nginx[7]: web-1 | ",
		"<134>1 " + stamp + "lb haproxy 7 - - ", "<134>1 " + stamp + `lb a - - [b c="\] \"d"][e] ` + "\ufeff",
	} {
		wrappers[prefix] = func(line string) string { return prefix + line }
	}

	t.Chdir(t.TempDir())
	if err := os.WriteFile("limits.yaml", []byte(policies), 0o600); err != nil {
		t.Fatal(err)
	}
	const flags = "--json --policies limits.yaml"
	want, stderr, _ := replayWith(t, flags, sampleLog(combined))
	if !strings.Contains(want, `"requests": 30`) || strings.Contains(want, `"denied": 0`) {
		t.Fatal(want, stderr)
	}
	for name, format := range formats {
		args := strings.Fields("replay " + flags)
		if format.logFormat != "" {
			args = append(args, "--log-format", format.logFormat)
		}
		for wrapper, wrap := range wrappers {
			var log, got strings.Builder
			for line := range strings.Lines(format.head + sampleLog(format.line)) {
				log.WriteString(wrap(line))
			}
			Run(t.Context(), args, Process{Stdin: strings.NewReader(log.String()), Stdout: &got, Stderr: &got})
			if got.String() != want {
				t.Errorf("%s in %q: got %.400s\nwant %.400s", name, wrapper, &got, want)
			}
		}
	}
}

func TestReplayHintsAtTrusted(t *testing.T) {
	const line = ` - - [31/Jan/2026:CLOCK +0000] "GET PATH HTTP/1.1" 200 5`
	private, public := sampleLog("10.0.0.1"+line), sampleLog("IP"+line)
	for _, c := range []struct {
		flags, log string
		hint       bool
	}{
		{"", private + private + public, true},
		{"", private + public, false},
		{"--trusted 10.0.0.0/8", private, false},
	} {
		_, stderr, code := replayWith(t, c.flags, c.log)
		if code != 0 || strings.Contains(stderr, "private addresses, such as 10.0.0.1") != c.hint {
			t.Errorf("%q: exit %d with %q, want a hint: %v", c.flags, code, stderr, c.hint)
		}
	}
}

func TestReplayHintsAtForwardedVisitors(t *testing.T) {
	const start = `192.0.2.200 - - [31/Jan/2026:CLOCK +0000] "GET PATH HTTP/1.1" 200 5 "-" "curl" `
	const object = `{"time": "2026-01-31TCLOCKZ", "request": "GET PATH", "remote_addr": "192.0.2.200", "x_forwarded_for": "IP"}`
	direct := sampleLog(start + `"-"`)
	for _, c := range []struct{ flags, log, hint string }{
		{"", sampleLog(start + `"IP"`), "192.0.2.200"},
		{"", sampleLog(start+`"198.51.100.1:5123" 0.003`) + direct + direct, "192.0.2.200"},
		{"", sampleLog(object), "192.0.2.200"},
		{"--trusted 192.0.2.200", sampleLog(start + `"IP, 203.0.113.9"`), "203.0.113.9"},
		{"--trusted 192.0.2.200", sampleLog(start + `"IP"`), ""},
		{"", sampleLog(start + `"192.0.2.200, 10.0.0.1"`), ""}, // nginx has replaced the balancer's address
		{"", direct, ""},
		{"", sampleLog(start+`"IP"`) + strings.Repeat(direct, 20), ""},
	} {
		_, stderr, code := replayWith(t, c.flags, strings.Repeat(c.log, 2))
		_, hint, _ := strings.Cut(stderr, "X-Forwarded-For, but count for a sender such as ")
		if hint, _, _ = strings.Cut(hint, ";"); code != 0 || hint != c.hint {
			t.Errorf("%q, %.200s: exit %d with %q, want a hint at %q", c.flags, c.log, code, stderr, c.hint)
		}
	}
}
