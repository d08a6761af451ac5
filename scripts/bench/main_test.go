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

func TestEverySuiteHasARegion(t *testing.T) {
	for _, s := range suites() {
		if _, err := new(options).page("../..", s.name).read(); err != nil {
			t.Error(err)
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

func TestNginxConfigFitsTheExample(t *testing.T) {
	text, err := nginxConfig("../..", nginxAddrs{forwardAuth: "127.0.0.1:1"})
	if err != nil || !strings.Contains(text, "listen 127.0.0.1:1;") || strings.Contains(text, ":938") || !strings.Contains(text, "\nreturn 500;") {
		t.Errorf("%v\n%s", err, text)
	}
}
