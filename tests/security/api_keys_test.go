package security_test

import (
	"crypto/sha256"
	"fmt"
	"strings"
	"testing"

	"github.com/rlserver/rlserver/internal/testing/servertest"
	"github.com/rlserver/rlserver/tests/harness"
)

// misplacedKeys holds commands that fail, with the key canary-key in the wrong place.
const misplacedKeys = `RL.CHECK APIKEY canary-key
RL.CHECK c TIER APIKEY canary-key
RL.CHECK c ATTR a APIKEY canary-key
RL.CHECK c API_KEY canary-key
RL.CHECK c APIKEY=canary-key
RL.CHECK c X-Api-Key: canary-key
RL.CHECK c APIKEY Bearer canary-key
RL.CHECK c APIKEY canary-key APIKEY canary-key
RL.CHECK c APIKEY canary-key COST many
RL.EXPLAIN c TIER APIKEY canary-key
RL.EXPLAIN c api_key canary-key
RL.EXPLAIN c APIKEY canary-key END
RL.USAGE c ENDPOINT APIKEY canary-key
RL.USAGE APIKEY canary-key
RL.REFUND APIKEY canary-key
RL.REFUND c 1 APIKEY canary-key
RL.RESET c POLICY APIKEY canary-key
RL.INSPECT c POLICY nosuch APIKEY canary-key
RL.ALLOW APIKEY canary-key 10 1h
RL.CLIENT.SET c canary-key
RL.CLIENT.SET c KEY canary-key
RL.CLIENT.SET c TIER APIKEY canary-key
RL.CLIENT.SET c ATTR APIKEY canary-key
RL.CLIENT.SET c APIKEY canary-key canary-second
RL.CLIENT.SET c APIKEYHASH canary-key
RL.CLIENT.SET c DELKEY canary-key
RL.CLIENT.SET thief APIKEY canary-key-0
RL.CLIENT.GET APIKEY canary-key
RL.CLIENT.DEL APIKEY canary-key
RL.CLIENT.LIST APIKEY canary-key
RL.GRANT APIKEY canary-key POLICY quota
RL.CLIENT SET c APIKEY canary-key
RL.CLIENTS.SET c DELKEY canary-key
RL.CHEK c APIKEY canary-key
APIKEY canary-key`

// TestNothingShowsAPIKeys uses keys on three nodes, so that commands are forwarded too. No reply,
// SLOWLOG, log or file may contain one.
func TestNothingShowsAPIKeys(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T) {
		nodes := harness.BalancedNodes(t, "--log-level", "debug")
		nodes[0].Do(t, "RL.POLICY.SET quota TIER pro LIMIT 100 WINDOW 1y ALGO fixed-window")
		const clients = 12 // enough for each node to own some
		for i := range clients {
			nodes[0].Do(t, fmt.Sprintf("RL.CLIENT.SET customer-%d TIER pro APIKEY canary-key-%d", i, i))
		}
		surfaces := map[string]string{}
		for _, n := range nodes {
			servertest.Eventually(t, "the node has all records", func() bool {
				return harness.NumberAfter(n.Do(t, "INFO ratelimit"), "client_records:") == clients
			})
			c := harness.Dial(t, n.Addr, nil)
			do := func(command, want string) {
				t.Helper()
				reply := c.Do(t, command)
				surfaces[n.Name+" replies"] += reply + "\n"
				if !strings.Contains(reply, want) {
					t.Errorf("%s: got %s, want %s", command, reply, want)
				}
			}
			do("CONFIG SET slowlog-log-slower-than 0 slowlog-max-len 1000", "OK")
			for i := range clients {
				key, name := fmt.Sprintf(" APIKEY canary-key-%d", i), fmt.Sprintf("customer-%d", i)
				do("RL.CLIENT.SET "+name+key, ":")
				do("RL.CHECK visitor COST 3"+key, "quota")
				do("RL.EXPLAIN visitor"+key, "record "+name)
				do("RL.USAGE visitor"+key, "used :3")
				do("RL.REFUND visitor 1 POLICY quota"+key, "[:1 :98]")
				do("RL.INSPECT visitor POLICY quota"+key, "key "+name)
				do("RL.RESET visitor POLICY quota"+key, ":1")
				do("RL.RESET visitor POLICY *"+key, ":0")
			}
			for command := range strings.SplitSeq(misplacedKeys, "\n") {
				do(command, "-ERR")
			}
			do("RL.CHECK visitor APIKEY "+strings.Repeat("canary", 1000), "-ERR")
			do("RL.CHECK visitor TIER pro APIKEY canary-invented", "quota")
			do("SLOWLOG GET -1", "RL.EXPLAIN visitor APIKEY (redacted)")
			do("RL.CLIENT.LIST", "api_key_hash")
			do("RL.TOP ASKED POLICY *", "[")
			do("CLIENT LIST", "addr=")
			do("INFO everything", "errorstat_ERR")
			do("RL.SAVE", "")
			surfaces[n.Name+" protocol errors"] = protocolErrors(t, n.Addr)
			for _, path := range []string{"/", "/metrics"} {
				_, surfaces[n.Name+path] = servertest.HTTPGet(t, "http://"+n.AdminAddr+path, "", "")
			}
		}
		hash := sha256.Sum256([]byte("canary-key-0"))
		for _, n := range nodes {
			n.Kill(t)
			surfaces[n.Name+" log"], surfaces[n.Name+" files"] = n.Log.String(), harness.ReadAll(t, n.Dir)
			if !strings.Contains(surfaces[n.Name+" files"], string(hash[:])) || !strings.Contains(n.Log.String(), "DEBUG") {
				t.Errorf("%s: the files lack the key's hash, or the log lacks debug lines", n.Name)
			}
		}
		for surface, text := range surfaces {
			if i := strings.Index(text, "canary"); i >= 0 {
				t.Errorf("%s: a key is shown: %q", surface, text[max(0, i-100):i+len("canary")])
			}
		}
	})
}

// protocolErrors returns the replies to malformed commands with a key.
func protocolErrors(t *testing.T, addr string) (replies string) {
	t.Helper()
	for _, frame := range []string{
		"RL.CHECK c APIKEY \"canary-key\r\n",
		"*4\r\n$8\r\nRL.CHECK\r\n$1\r\nc\r\n$6\r\nAPIKEY\r\ncanary-key\r\n",
		"*4\r\n$8\r\nRL.CHECK\r\n$1\r\nc\r\n$6\r\nAPIKEY\r\n$canary-key\r\n",
	} {
		c := harness.Dial(t, addr, nil)
		if _, err := c.Write([]byte(frame)); err != nil {
			t.Fatal(err)
		}
		reply, err := c.Reply()
		if !strings.HasPrefix(reply, "-ERR Protocol error") {
			t.Errorf("%q: got %s, %v", frame, reply, err)
		}
		replies += reply
	}
	return replies
}
