package server_test

import (
	"testing"

	"github.com/rlserver/rlserver/internal/testing/servertest"
	"github.com/rlserver/rlserver/tests/harness"
)

// TestIDFloodStaysWithinMemory sends far more request IDs than fit in --max-memory. The server must
// refuse or evict them to stay within that memory. It must not evict another key that has used up
// its limit, because that key would then be allowed again.
func TestIDFloodStaysWithinMemory(t *testing.T) {
	servertest.Long(t)
	const maxMemory = 1 << 20
	s := harness.StartServer(t, "--max-memory", "1mb")

	c := harness.Dial(t, s.Addr, nil)
	for _, flood := range []string{
		"RL.ALLOW one 1000000 1h ID r#",
		"RL.ALLOW one 1000000 1h ALGO concurrency ID r#",
		"RL.ALLOW one 1000000 1h END ID r#",
		"RL.ALLOW one 10 1h ALGO sliding-log END ID r#",
		"RL.ALLOW key# 1000000 1h ID r",
		"RL.ALLOW key# 1000000 1h ALGO concurrency ID r",
		"RL.ALLOW key# 1000000 1h END ID r",
	} {
		servertest.Eventually(t, "the buckets are loaded", func() bool { return c.Do(t, "FLUSHALL") == "+OK" })
		c.Expect(t, "RL.ALLOW limited 1 1d", "[:1 ")
		for _, round := range "abcd" {
			for reply, n := range c.Repeat(t, 10_000, flood+string(round)) {
				if reply[:4] != "[:1 " && reply != "-ERR no room" {
					t.Errorf("%s: %d times %s", flood, n, reply)
				}
			}
			if used := harness.NumberAfter(c.Do(t, "INFO memory"), "buckets_memory:"); used > maxMemory || used < maxMemory/8 {
				t.Errorf("%s: the buckets take %d of %d bytes", flood, used, maxMemory)
			}
		}
		c.Expect(t, "RL.ALLOW limited 1 1d", "[:0 ")
		c.Expect(t, "RL.ALLOW new 1 1d", "[:1 ")
	}
}
