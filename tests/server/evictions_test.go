package server_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/rlserver/rlserver/internal/testing/faultinject"
	"github.com/rlserver/rlserver/internal/testing/servertest"
	"github.com/rlserver/rlserver/tests/harness"
)

// TestDeletingStrictPolicyFreesMemory fills --max-memory with strict buckets (ONLOSS empty), which
// the server does not evict for other keys. Deleting their policy must free the memory, although the
// buckets would need a year to refill.
func TestDeletingStrictPolicyFreesMemory(t *testing.T) {
	cmd := harness.ServerCommand(t, "--addr", "127.0.0.1:0", "--admin-addr", "", "--max-memory", "1mb", "--log-format", "json")
	cmd.Env = append(cmd.Env, faultinject.ClockRate+"=100000000") // speeds up the server's clock: a minute passes in 0.6 s
	c := harness.Dial(t, harness.StartCommand(t, cmd).Addr, nil)
	c.Do(t, "RL.POLICY.SET strict LIMIT 5 WINDOW 365d ONERROR closed ONLOSS empty FORCE")
	for i := 0; ; i++ { // long names need few round trips
		if reply := c.Do(t, fmt.Sprintf("RL.CHECK %0480d COST 5", i)); strings.HasPrefix(reply, "[:0") {
			break
		}
	}
	other := "RL.ALLOW " + strings.Repeat("o", 512) + " 5 1m"
	c.Expect(t, other, "-ERR no room")
	c.Do(t, "RL.POLICY.DEL strict")
	servertest.Eventually(t, "others find room", func() bool { return strings.HasPrefix(c.Do(t, other), "[:1") })
}
