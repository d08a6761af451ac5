package clients

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/rlserver/rlserver/internal/testing/servertest"
)

// wantOutput returns the expected output of a client program for the given number of nodes. A word
// ~n matches a remaining time of n, or less than one minute below n.
func wantOutput(nodes int) string {
	return decisions + strings.Repeat("node 2 1h\n", nodes) + "reset 1\ndeleted 1\n"
}

const decisions = `allow 1 2 1 0 1800000
allow 1 2 0 0 ~3600000
allow 0 2 0 ~1800000 ~3600000
throttle 0 2 1 -1 1800
throttle 0 2 0 -1 ~3600
throttle 1 2 0 ~1800 ~3600
pipeline 1 1 0
transaction 1 1 0
policy 2 1h
policies logins
check 1 2 1 logins
check 1 2 0 logins
check 0 2 0 logins
`

func TestSnippets(t *testing.T) {
	for _, c := range clients() {
		t.Run(fmt.Sprintf("%s/RESP%d", c.name, c.protocol), func(t *testing.T) {
			t.Parallel()
			t.Logf("%s %s", c.name, c.requireVersion(t))
			c.compile(t)
			tap := startTap(t, startServer(t))
			host, port := split(t, tap.addr)
			c.runSnippet(t, host, port)
			if got := tap.protocol(); got != c.protocol {
				t.Errorf("the client used RESP%d, want RESP%d", got, c.protocol)
			}
			if !tap.received("MULTI") || !tap.received("EXEC") {
				t.Error("the client did not send MULTI and EXEC")
			}
		})
	}
}

// compile builds the client program if it has a build command.
func (c client) compile(t *testing.T) {
	t.Helper()
	if c.build == nil {
		return
	}
	if _, err := servertest.RunOnce(".", c.build...); err != nil {
		t.Fatal(err)
	}
}

// runSnippet runs the client program and checks its output. The program sets a policy through the
// first port and reads it from all ports.
func (c client) runSnippet(t *testing.T, host string, ports ...string) {
	t.Helper()
	args := slices.Concat(c.run[1:], []string{host, strings.Join(ports, ",")}, c.args)
	if err := matches(wantOutput(len(ports)), mustRun(t, c.run[0], args...)); err != nil {
		t.Error(err)
	}
}

// requireVersion returns the installed version of the library. If the library is missing, it skips
// or fails the test.
func (c client) requireVersion(t *testing.T) string {
	t.Helper()
	if c.version[0] != "go" && c.name != "redis-cli" {
		servertest.Long(t)
	}
	version, err := servertest.RunOnce(".", c.version...)
	if err != nil || version == "" {
		servertest.Missing(t, "%s, from %s", c.name, c.install)
	}
	return version
}

// matches compares program output with want, word by word, and returns the first difference as an
// error.
func matches(want, got string) error {
	wantLines, gotLines := strings.Split(want, "\n"), strings.Split(got, "\n")
	if len(wantLines) != len(gotLines) {
		return fmt.Errorf("output:\n%s\nwant\n%s", got, want)
	}
	for i := range wantLines {
		wantWords, gotWords := strings.Split(wantLines[i], " "), strings.Split(gotLines[i], " ")
		same := len(wantWords) == len(gotWords)
		for j := 0; same && j < len(wantWords); j++ {
			same = wordMatches(wantWords[j], gotWords[j])
		}
		if !same {
			return fmt.Errorf("line %d: %q, want %q", i+1, gotLines[i], wantLines[i])
		}
	}
	return nil
}

func wordMatches(want, got string) bool {
	start, ok := strings.CutPrefix(want, "~")
	if !ok {
		return want == got
	}
	from, err := strconv.Atoi(start)
	if err != nil {
		return false
	}
	now, err := strconv.Atoi(got)
	// Tolerate one minute of elapsed time. Expected times up to 3600 are in seconds, and larger ones
	// in milliseconds.
	minute := 60
	if from > 3600 {
		minute = 60_000
	}
	return err == nil && from-minute < now && now <= from
}

func TestMatches(t *testing.T) {
	for _, tc := range []struct {
		want, got string
		ok        bool
	}{
		{"allow 1 2\n", "allow 1 2\n", true},
		{"allow 1 2\n", "allow 1 3\n", false},
		{"allow 1 2\n", "allow 1\n", false},
		{"allow 1 2\n", "", false},
		{"wait ~1800000\n", "wait 1800000\n", true},
		{"wait ~1800000\n", "wait 1740001\n", true},
		{"wait ~1800000\n", "wait 1740000\n", false},
		{"wait ~1800000\n", "wait 1800001\n", false},
		{"wait ~1800\n", "wait 1741\n", true},
		{"wait ~1800\n", "wait 1740\n", false},
		{"wait ~1800\n", "wait a\n", false},
	} {
		if err := matches(tc.want, tc.got); (err == nil) != tc.ok {
			t.Errorf("%q for %q: %v", tc.got, tc.want, err)
		}
	}
}
