package security_test

import (
	"regexp"
	"strings"
	"testing"

	"github.com/rlserver/rlserver/internal/testing/servertest"
	"github.com/rlserver/rlserver/tests/harness"
)

// TestInfoForHealthChecks checks that every user gets what handshakes and health checks read, and that only
// readers get more. The user app has the rights that rlserver init gives it.
func TestInfoForHealthChecks(t *testing.T) {
	t.Parallel()
	s := harness.StartServer(t, "--acl-file", servertest.WriteFile(t, "acl", `
user app on >pw ~* +@decide +rl.inspect +rl.policy.list +rl.policy.get
user reader on >pw +@read
user named on >pw +info
user barred on >pw +@read -info
`))
	c := harness.Dial(t, s.Addr, nil)
	ask := func(user, command, want string) string {
		t.Helper()
		c.Do(t, "AUTH "+user+" pw")
		got := c.Do(t, command)
		if !strings.Contains(got, want) {
			t.Errorf("%s as %s: got %q, want %q", command, user, got, want)
		}
		return got
	}
	if got := c.Do(t, "INFO"); !strings.HasPrefix(got, "-NOAUTH") {
		t.Errorf("without a login: %q", got)
	}
	const public = "redis_version: redis_mode: maxmemory_policy: loading: role: connected_slaves: cluster_enabled:"
	for _, command := range []string{"INFO", "INFO everything"} {
		fields := regexp.MustCompile(`\w+:`).FindAllString(ask("app", command, "role:master"), -1)
		if got := strings.Join(fields, " "); got != public {
			t.Errorf("%s has the fields %s, want %s", command, got, public)
		}
	}
	ask("app", "INFO server", "redis_version:")
	ask("reader", "INFO", "decisions_allowed:")
	ask("named", "INFO", "decisions_allowed:")
	ask("barred", "INFO server", "-NOPERM")
}
