package cli_test

import (
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/rlserver/rlserver/internal/testing/servertest"
	"github.com/rlserver/rlserver/tests/harness"
)

const (
	liveKey   = "sk_live_4eC39HqLyj"
	base64Key = "dGhl+Iga2V5/9w=="
	quota     = "RL.POLICY.SET month LIMIT 9 WINDOW 1mo ALGO fixed-window"
)

func expectNoKeys(t *testing.T, what, text string) {
	t.Helper()
	if strings.Contains(text, liveKey) || strings.Contains(text, base64Key) {
		t.Errorf("%s has an API key:\n%s", what, text)
	}
}

func historyOf(t *testing.T, n *harness.Node) string {
	t.Helper()
	return harness.Run(t, "history", "--json", "--url", "http://"+n.AdminAddr).Stdout
}

func TestForcedUndoLeavesARevokedKeyRevoked(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T) {
		n := standalone(t)
		expectReply(t, n, "RL.CLIENT.SET acme APIKEY key-1", ":")
		expectReply(t, n, "RL.CLIENT.SET acme ANCHOR 2026-01-15 APIKEY key-2", ":")
		expectRun(t, n, "clients set acme --revoke-key-file "+fileWith(t, "1.key", "key-1"), 0)
		expectRun(t, n, "undo 2 --force", 0, "The undo is change 4")
		expectRun(t, n, "clients export", 0, "\nacme,*\n$")

		// An undo of the revocation itself brings the key back, unless it has been revoked once more.
		expectRun(t, n, "undo 4", 0)
		expectRun(t, n, "undo 3", 0, "also APIKEYHASH")
		expectRun(t, n, "clients set acme --revoke-key-file "+fileWith(t, "1.key", "key-1"), 0)
		expectRun(t, n, "undo 3", 1, `change\s7\shas\srevoked\sagain`)
	})
}

func TestKeyOfARecordIsRefusedAsAName(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T) {
		n := standalone(t)
		expectReply(t, n, quota, ":")
		expectReply(t, n, "RL.CLIENT.SET acme APIKEY demo APIKEY "+liveKey+" APIKEY "+base64Key, ":")
		const refusal = `has an API key of the client "acme"`
		for _, key := range []string{liveKey, base64Key} {
			for _, command := range []string{
				"RL.GRANT KEY 5 POLICY month", "RL.POLICY.SET p LIMIT 0 CLIENT a CLIENT KEY", "RL.POLICY.SET p LIMIT 0 TIER KEY",
				"RL.POLICY.SET p LIMIT 0 ATTR authorization *KEY", "RL.POLICY.SET p LIMIT 0 ATTR user KEY",
				"RL.POLICY.SET client:KEY LIMIT 0", "RL.CLIENT.SET KEY TIER pro", "RL.CLIENT.SET acme ATTR note KEY",
			} {
				reply, _ := n.Try(strings.ReplaceAll(command, "KEY", key))
				if expectNoKeys(t, "the reply", reply); !strings.Contains(reply, refusal) {
					t.Errorf("%s: got %s", command, reply)
				}
			}
			for command, file := range map[string]string{
				"policies apply --keep":           "policies: [{name: p, limit: 0, attr: {authorization: 'Bearer KEY*'}}]",
				"policies apply --keep --dry-run": "policies: [{name: p, limit: 0, client: 'KEY'}]",
				"envoy apply":                     "domain: shop\n# Acme has the key (KEY).\n",
				"envoy apply --dry-run":           "domain: shop\ndescriptors: [{key: user, value: 'KEY'}]\n",
				"clients import":                  "client,tier\nglobex,pro\nKEY,pro\n",
			} {
				expectRun(t, n, command+" "+fileWith(t, "file", strings.ReplaceAll(file, "KEY", key)), 1, refusal)
			}
		}
		expectRun(t, n, "grant demo 5 --policy month", 1, refusal)
		expectRun(t, n, "history", 0, "^2 ")

		// The history masks these, and a plain word may be both a public key and a tier.
		expectReply(t, n, "RL.POLICY.SET p LIMIT 0 TIER demo ATTR authorization "+liveKey, ":")
		expectRun(t, n, "envoy apply "+fileWith(t, "shop.yaml", "domain: shop # demo\ndescriptors: [{key: api_key, value: "+liveKey+"}]"), 0)
		expectReply(t, n, "RL.CLIENT.SET acme ATTR token "+liveKey, ":")

		// A key that was masked may not move to a place where it is not.
		commentedOut := "domain: blog\n---\ndomain: shop\n# descriptors: [{key: api_key, value: " + liveKey + "}]"
		expectRun(t, n, "envoy apply "+fileWith(t, "shop.yaml", commentedOut), 1, `shop.yaml: line 4: the domain "shop" `+refusal)
		expectRun(t, n, "clients set acme --attr note="+liveKey, 1, refusal)

		expectReply(t, n, "RL.GRANT "+liveKey+" 0 POLICY month", "[:0")
		expectRun(t, n, "block "+liveKey, 0, "CLIENT acme|client acme")
		expectNoKeys(t, "the history", historyOf(t, n))
		n.Stop(t)
		expectNoKeys(t, "the log", n.Log.String())
	})
}

func TestForgetOnEveryNode(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T) {
		nodes := newCluster(t, 3)
		a := nodes[0]
		expectReply(t, a, quota, ":")
		expectReply(t, a, "RL.POLICY.SET early LIMIT 0 CLIENT "+liveKey, ":") // no record has the key yet
		expectReply(t, a, "RL.CLIENT.SET acme APIKEY "+liveKey, ":")
		expectReply(t, a, "RL.POLICY.SET early LIMIT 1 WINDOW 1s CLIENT "+liveKey, ":")
		expectReply(t, a, "RL.POLICY.DEL early", ":1")
		expectReply(t, a, "RL.CLIENT.SET forget ATTR mail a@example.com", ":")
		expectRun(t, a, "history forget", 0, "^6 .*\n.*record forget")

		nodes[2].Stop(t)
		for _, id := range []int{2, 4, 5, 5, 6} {
			expectRun(t, nodes[1], fmt.Sprint("history forget ", id), 0, fmt.Sprint("change ", id, " are removed"))
		}
		if line := nodes[1].ExpectLog(t, "a change was made through the admin server"); line["action"] != "forget" || line["audit"] != true {
			t.Errorf("the audit line is %v", line)
		}
		a.Kill(t)
		a.Start(t)
		nodes[2].Start(t).ExpectReady(t)
		a.ExpectReady(t)
		for _, n := range nodes {
			expectRun(t, n, "history forget", 0, "^No changes")
			expectRun(t, n, "history --id 2", 0, `^2 .* set policy \(forgotten\) by default`, "cannot be undone")
			expectRun(t, n, "history acme", 0, "^3 ")
			expectNoKeys(t, "the history", historyOf(t, n))
		}
		expectRun(t, a, "undo 5", 1, "values of this change were removed")
		expectRun(t, a, "history forget 7", 1, "no change 7")
		expectRun(t, a, "history forget acme", 1, "ID must be a number")
		expectRun(t, a, "history forget 3 --kind record", 1, "takes no --count")
		expectRun(t, a, "clients get forget", 0, "a@example.com")
	})
}

func TestRefusedUndosAreSummarized(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T) {
		n := standalone(t, "--acl-file", fileWith(t, "users.acl", `
user app on >password ~* +@decide
user reader on >password ~* +@read
user billing on >password ~* +@clients
`))
		for _, user := range []string{"app", "reader", "billing"} {
			for i := range 40 {
				body := []string{`{"id": 1}`, "nonsense"}[i%2]
				r, err := http.NewRequestWithContext(t.Context(), http.MethodPost, "http://"+n.AdminAddr+"/v1/undo", strings.NewReader(body))
				if err != nil {
					t.Fatal(err)
				}
				r.SetBasicAuth(user, "password")
				r.Header.Set("Content-Type", "application/json")
				r.Close = true
				response, err := servertest.HTTPClient(t).Do(r)
				if err != nil || response.StatusCode < http.StatusBadRequest {
					t.Fatalf("%s got %v, %v", user, response, err)
				}
				response.Body.Close()
			}
		}
		n.Stop(t)
		lines := map[bool]int{} // by whether the user could have made a change
		for line := range strings.Lines(n.Log.String()) {
			if strings.Contains(line, `"action":"undo"`) {
				lines[strings.Contains(line, `"user":"billing"`)]++
			}
		}
		if lines[false] > 11 || lines[false] == 0 || lines[true] != 40 {
			t.Errorf("the numbers of lines are %v", lines)
		}
	})
}

func TestStoredKeysCanBeAppliedAgain(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T) {
		n := standalone(t)
		apply := func(limit int) {
			t.Helper()
			domain := fmt.Sprintf("domain: shop # %s, %d", liveKey, limit)
			policies := fmt.Sprintf("policies: [{name: p, client: %s, limit: %d, window: 1s}]", liveKey, limit)
			expectRun(t, n, "envoy apply "+fileWith(t, "shop.yaml", domain), 0)
			expectRun(t, n, "policies apply "+fileWith(t, "limits.yaml", policies), 0)
			expectReply(t, n, fmt.Sprintf("RL.CLIENT.SET globex ATTR note %s ATTR seats %d", liveKey, limit), ":")
		}
		apply(1)
		expectReply(t, n, "RL.CLIENT.SET acme APIKEY "+liveKey, ":")
		apply(2)
	})
}
