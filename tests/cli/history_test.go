package cli_test

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/rlserver/rlserver/internal/testing/servertest"
	"github.com/rlserver/rlserver/tests/harness"
)

func fileWith(t *testing.T, name, text string) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), name)
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

func TestHistoryAndUndoOnOtherNodes(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T) {
		leader, others := harness.WaitLeader(t, newCluster(t, 3)...)
		a, b := others[0], others[1]
		expectRun(t, a, "history", 0, "^No changes")
		for _, limit := range []string{"5", "6", "6", "7"} {
			expectReply(t, leader, "RL.POLICY.SET api WINDOW 1d LIMIT "+limit, ":")
		}
		expectRun(t, a, "history api --count 1", 0,
			`^3 2000-01-01 \S+ UTC set policy by default \(resp\)\n ~ policy api LIMIT 6 -> 7\n.*--from 2`)
		expectRun(t, b, "history --id 2 --json", 0, `"old": {\s+"LIMIT": \[\s+"5"`, `"new": {\s+"LIMIT": \[\s+"6"`)
		expectRun(t, a, "undo 2", 1, "Conflict: policy api has changed again", "--force", "Nothing was changed")
		expectRun(t, a, "undo 2 --force --dry-run", 0, "LIMIT 7 -> 5")
		expectRun(t, a, "undo 2 --force", 0, "LIMIT 7 -> 5", "The undo is change 4")
		if line := a.ExpectLog(t, "a change was made through the admin server"); line["action"] != "undo" {
			t.Errorf("the audit line is %v", line)
		}
		expectRun(t, b, "undo 4", 0, "undo 2 by default", "LIMIT 5 -> 7")
		b.ExpectPolicies(t, map[string]int{"api": 7})

		expectRun(t, a, "block 192.0.2.7 --for 1h", 0)
		expectRun(t, b, "undo 6", 0, "- policy block:", "- policy block-address:")
		expectRun(t, a, "block mallory --for 1s", 0)
		<-time.After(5 * time.Second) // its expiry is no change

		b.Do(t, "RL.CHECK acme COST 3")
		expectReply(t, b, "RL.RESET acme POLICY api", ":1")
		b.Stop(t)
		expectRun(t, a, "history acme", 0, `^9 .* reset by .*\n - bucket acme in api units erased: 3\n.*cannot be undone.\n$`)
		expectRun(t, a, "history api --kind policy", 0, "^5 ")
		expectRun(t, a, "history --kind plan", 1, `kind must be one of policy, .* got "plan"`)
		expectRun(t, a, "undo 9", 1, "a reset cannot be undone")
		expectRun(t, a, "undo 10", 1, "no change 10")
		expectRun(t, a, "undo api", 1, `ID must be a number .* got "api"`)
		leader.Kill(t)
		expectRun(t, a, "history", 0, "^9 ", "The leader did not answer")
	})
}

func TestUndoOfAnImportAfterARaftSnapshot(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T) {
		n := standalone(t)
		expectReply(t, n, "RL.CLIENT.SET acme TIER pro APIKEY k", ":")
		var file strings.Builder
		file.WriteString("client,tier\n")
		for i := range 6000 { // over 4 MiB, and more than one request
			fmt.Fprintf(&file, "%0400d,%0400d\n", i, 0)
		}
		expectRun(t, n, "clients import --replace "+fileWith(t, "all.csv", file.String()), 0)
		<-time.After(time.Second)
		n.Stop(t)
		if found, _ := filepath.Glob(filepath.Join(n.Dir, "raft", "snapshots", "*")); len(found) == 0 {
			t.Fatal("there is no Raft snapshot")
		}
		n.Start(t).ExpectReady(t)
		expectRun(t, n, "history", 0, "^2 ", "and 5996 more\n1 ")
		expectRun(t, n, "undo 2", 0, "The undo is change 3")
		expectRun(t, n, "clients export", 0, "^.*\nacme,pro,.*8254c329.*\n$")
	})
}

func TestHistoryRespectsRights(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T) {
		n := standalone(t, "--acl-file", fileWith(t, "users.acl", `
user root on >password ~* +@all
user billing on >password ~a* +@clients
user reader on >password ~a* +@read
user careful on >password ~* +@all -rl.client.del -rl.policy.del
user helper on >password ~* +@read +rl.policy.set +rl.policy.del
user app on >password ~* +@decide
user narrow on >password ~a* +@all
`))
		password := fileWith(t, "password", "password")
		as := func(user, command string, exit int, patterns ...string) {
			t.Helper()
			expectRun(t, n, command+" --user "+user+" --password-file "+password, exit, patterns...)
		}
		as("root", "clients import "+fileWith(t, "1.csv", "client,tier\nacme,pro\nglobex,pro\n"), 0)
		as("root", "block globex", 0)
		as("root", "block acme", 0)
		as("root", "envoy apply "+fileWith(t, "4.yaml", "domain: shop\n"), 0)
		as("billing", "clients import "+fileWith(t, "5.csv", "client,tier\nacme,free\n"), 0)

		const first = `1 .* by root .*\n \+ record acme TIER pro\n$`
		as("billing", "history", 0, `^5 .* by billing .*\n.*\n`+first)
		as("reader", "history --from 4", 0, `^3 .*\n.*block:acme.*\n`+first)
		as("reader", "history globex", 0, "^No changes")
		as("reader", "history --id 2", 1, "no change 2")
		as("app", "history", 1, "403|may run none")
		as("nobody", "history", 1, "password")

		as("reader", "undo 5", 1, "RL.CLIENT.SET")
		as("billing", "undo 3", 1, "no change 3")
		as("billing", "undo 5", 0)
		as("billing", "undo 1 --force", 1, "may not see all")
		as("careful", "undo 1", 1, "RL.CLIENT.DEL")
		as("careful", "undo 2", 1, "RL.POLICY.DEL")
		as("helper", "undo 2", 0)
		as("helper", "undo 4", 1, "needs @admin")
		as("root", "undo 4", 0, "- domain shop")

		for _, user := range []string{"billing", "helper", "careful", "narrow"} {
			as(user, "history forget 5", 1, "permission|may not run|must be ~")
		}
		as("root", "history forget 5", 0)
	})
}
