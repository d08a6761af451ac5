package main

import (
	"io"
	"os"
	"slices"
	"strings"
	"testing"

	"go.uber.org/goleak"

	"github.com/rlserver/rlserver/internal/testing/servertest"
)

func TestMain(m *testing.M) {
	if slices.Contains(os.Args, generatorArg) { // a suite has started this program again
		main()
		return
	}
	goleak.VerifyTestMain(m)
}

func TestOnlyPublishedSuitesHaveARegion(t *testing.T) {
	file := new(options).page("../..", chartSuite).file
	for _, s := range suites() {
		_, missing := page{file, s.name}.read()
		writes := new(options).page("../..", s.name).file == file
		if writes != (missing == nil) {
			t.Errorf("%s: writes to the page: %t, but looking for its region gives %v", s.name, writes, missing)
		}
	}
}

func TestUnsuitableRedisIsRefused(t *testing.T) {
	servertest.Need(t, "redis-server", "--version")
	for text, want := range map[string]string{
		"echo Valkey server v=9.1.0": "is not Redis",
		// The ACL makes any version of Redis refuse INCREX.
		`[ "$1" = --version ] && exec echo Redis server v=7.0.0
		exec redis-server "$@" --user default on nopass '~*' -@all +ping`: "Redis 7.0.0, which has no INCREX",
	} {
		path := script(t, "redis-server", text)
		b := bench{dir: t.TempDir(), progress: io.Discard, options: options{programs: map[software]string{redis: path}}}
		err := b.find(t.Context(), redis)
		if err == nil || !strings.Contains(err.Error(), want) || !strings.Contains(err.Error(), "conda-forge redis-server") {
			t.Errorf("got %v, want %q and how to install Redis", err, want)
		}
	}
}

func TestFrontsFitTheExamples(t *testing.T) {
	limiters := []string{"127.0.0.1:3", "127.0.0.1:4", "127.0.0.1:5", "127.0.0.1:6"}
	for f, count := range map[front]int{nginxFront: 4, filterFront: 3, authzFront: 3} {
		text, err := f.config("../..", "127.0.0.1:1", "127.0.0.1:2", limiters[:count])
		if err != nil || strings.Contains(text, "127.0.0.1:93") || strings.Contains(text, "port_value: 1038") {
			t.Errorf("%v\n%s", err, text)
		}
	}
	if _, err := filterFront.config("../..", "127.0.0.1:1", "127.0.0.1:2", limiters[:1]); err != nil {
		t.Error(err)
	}
}

func TestGatewayCountsInTheLimiter(t *testing.T) {
	s := sample{requests: 1e6}
	s.setEffort(effort{nodes: 1, gateways: 1, front: 1}, effort{nodes: 101, gateways: 21, front: 4})
	if got := [3]float64{s.cpuPerMillion(), s.limiterCPU(), s.nodesCPU()}; got != [3]float64{123, 120, 100} {
		t.Errorf("got %v µs in all, in the limiter and in the nodes, want 123, 120 and 100", got)
	}
}

func TestReadWrk(t *testing.T) {
	const total, denials = "  900 requests in 8.01s, 1MB read\n", "  Non-2xx or 3xx responses: 800\n"
	if got, err := readWrk(total + denials); err != nil || got != (latency{Requests: 900, Denied: 800}) {
		t.Errorf("got %+v, %v", got, err)
	}
	if _, err := readWrk(total + "  Socket errors: connect 2979, read 0, write 0, timeout 0\n" + denials); err == nil {
		t.Error("a flood that lacks connections is accepted")
	}
}
