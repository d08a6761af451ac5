package harness

import (
	"fmt"
	"os"
	"strconv"
	"strings"
	"testing"
	"time"
)

// Counter is a client that charges one key, a unit at a time. It records when each charge was
// acknowledged, so that a test can tell which charges a crash has lost.
type Counter struct {
	Key      string
	Answered []time.Time
}

// Yearly is a limit and a window to append to "RL.ALLOW key". Such a bucket refills only one unit in
// about 30 seconds, so a short test can ignore the refill.
const Yearly = " 1000000 366d"

// Run charges the key through the server at addr, until a request fails or is denied.
func (c *Counter) Run(t *testing.T, addr string) {
	t.Helper()
	conn, err := TryDial(t, addr, nil)
	if err != nil {
		return
	}
	defer conn.Close()
	for {
		if reply, err := conn.Try("RL.ALLOW " + c.Key + Yearly); err != nil || !strings.HasPrefix(reply, "[:1 ") {
			return
		}
		c.Answered = append(c.Answered, time.Now())
		pace(t)
	}
}

// UsedUnits returns how many units of the key are used on a server.
func (c *Counter) UsedUnits(t *testing.T, addr string) int {
	t.Helper()
	reply := Dial(t, addr, nil).Do(t, "RL.ALLOW "+c.Key+Yearly+" COST 0")
	var allowed, limit, rest int
	if _, err := fmt.Sscanf(reply, "[:%d :%d :%d ", &allowed, &limit, &rest); err != nil {
		t.Fatal(reply)
	}
	return limit - rest
}

// KillCount returns how often a test kills its server: RLSERVER_TEST_KILLS, or 2.
func KillCount(t *testing.T) int {
	t.Helper()
	text := os.Getenv("RLSERVER_TEST_KILLS")
	if text == "" {
		return 2
	}
	n, err := strconv.Atoi(text)
	if err != nil {
		t.Fatal(err)
	}
	return n
}
