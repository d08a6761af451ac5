package cluster_test

import (
	"fmt"
	"io"
	"net/http"
	"os"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/rlserver/rlserver/internal/testing/servertest"
	"github.com/rlserver/rlserver/tests/harness"
)

// expectRun runs a subcommand with the URLs of the nodes, and checks its exit code and a part of its output.
func expectRun(t *testing.T, command string, exit int, want string, nodes ...*harness.Node) {
	t.Helper()
	var urls []string
	for _, n := range nodes {
		urls = append(urls, "http://"+n.AdminAddr)
	}
	got := harness.Run(t, append(strings.Fields(command), "--url", strings.Join(urls, ","))...)
	if got.Exit != exit || !strings.Contains(got.Stdout+got.Stderr, want) {
		t.Fatalf("%s: %+v, want %d and %q", command, got, exit, want)
	}
}

func TestDrainSubcommand(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T) {
		all := harness.BalancedNodes(t)
		for _, verb := range []string{"drain", "undrain", "remove"} {
			expectRun(t, "cluster "+verb+" n9", 1, `no member is named "n9"`, all...)
		}
		for _, n := range all[:2] {
			expectRun(t, "cluster drain "+n.Name, 0, "is drained", n)
			if owned := n.SlotsOwned(t); owned != 0 {
				t.Errorf("%s has %d slots", n.Name, owned)
			}
		}
		expectRun(t, "cluster drain n3", 1, "no other node can take", all...)
		expectRun(t, "cluster undrain n1", 0, "may own slots", all[2])
		all[2].Do(t, "RL.NODE.UNDRAIN n2")
		for i, entrance := range []string{"the admin server", "a Redis command"} {
			line := all[2].ExpectLog(t, "a change was made through "+entrance)
			if got := fmt.Sprintln(line["action"], line["member"], line["audit"]); got != "undrain node "+all[i].Name+" true\n" {
				t.Errorf("the log has %v", line)
			}
		}
		harness.WaitBalanced(t, all)
	})
}

func TestRemoveSubcommand(t *testing.T) {
	for _, story := range []string{"running", "asked itself", "just killed"} {
		t.Run(story, func(t *testing.T) {
			servertest.Simulate(t, func(t *testing.T) {
				leader, others := harness.WaitLeader(t, harness.BalancedNodes(t)...)
				expectRun(t, "cluster remove "+leader.Name, 1, "cannot remove the leader", leader)
				gone := others[0]
				switch story {
				case "running":
					others = others[1:]
				case "just killed":
					gone.Kill(t)
				}
				expectRun(t, "cluster remove "+gone.Name, 0, "is removed", others...)
				if story != "just killed" {
					gone.ExpectExit(t, "removed")
				}
				expectRun(t, "cluster undrain "+gone.Name, 1, "no member is named", leader)
			})
		})
	}
}

// The request that removes a node may be one of those that the node itself is still answering.
func TestRemovedNodeFinishesAdminRequests(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T) {
		leader, others := harness.WaitLeader(t, harness.BalancedNodes(t)...)
		gone := others[0]
		body, send := io.Pipe()
		go func() {
			defer send.Close()
			for _, err := gone.Try("PING"); err == nil; _, err = gone.Try("PING") {
				<-time.After(50 * time.Millisecond) // in simulated time
			}
			_, _ = io.WriteString(send, "{}")
		}()
		go func() {
			<-time.After(time.Second)
			_, _ = leader.Try("RL.NODE.REMOVE " + gone.Name)
		}()
		request, _ := http.NewRequestWithContext(t.Context(), http.MethodPost, "http://"+gone.AdminAddr+"/v1/nodes/remove", body)
		request.Header.Set("Content-Type", "application/json")
		response, err := servertest.HTTPClient(t).Do(request)
		if err != nil {
			t.Fatal(err)
		}
		defer response.Body.Close()
		if response.StatusCode != http.StatusBadRequest {
			t.Errorf("a request without a name got the status %d", response.StatusCode)
		}
		gone.ExpectExit(t, "removed")
	})
}

func TestLastBackupMetric(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T) {
		const name = "rlserver_last_backup_timestamp_seconds"
		n := harness.NewNode(t, "n1")
		n.Start(t, "--bootstrap-expect", "1").ExpectReady(t)
		if status, _ := servertest.HTTPGet(t, "http://"+n.AdminAddr+"/v1/backup", "", ""); status != 200 || metric(t, n, name) != 0 {
			t.Errorf("a download that nobody has saved: status %d, time %f", status, metric(t, n, name))
		}
		before := time.Now().Unix()
		expectRun(t, "backup --keep 1 "+t.TempDir(), 0, "0 policies", n)
		saved := metric(t, n, name)
		if int64(saved) < before || int64(saved) > time.Now().Unix() {
			t.Errorf("the time is %f, want %d", saved, before)
		}
		n.Kill(t)
		n.Start(t).ExpectReady(t)
		if got := metric(t, n, name); got != saved {
			t.Errorf("after a crash, the time is %f, want %f", got, saved)
		}
	})
}

// The manual's user for backups must lose each new command of @admin too.
func TestBackupUserChangesNothing(t *testing.T) {
	page, err := os.ReadFile("../../docs/operating/backups.md")
	if err != nil {
		t.Fatal(err)
	}
	user := regexp.MustCompile(`user backup on .*`).FindString(string(page))
	servertest.Simulate(t, func(t *testing.T) {
		users := user + "\nuser default on nopass ~* +@all\nuser drainer on >change-me +@read +rl.node.undrain\n"
		n := harness.NewNode(t, "n1")
		n.Start(t, "--bootstrap-expect", "1", "--acl-file", servertest.WriteFile(t, "users.acl", users)).ExpectReady(t)
		as := " --password-file " + servertest.WriteFile(t, "secret", "change-me") + " --user "
		file := t.TempDir() + "/file"
		expectRun(t, "backup "+file+as+"backup", 0, "0 policies", n)
		n.ExpectLog(t, "a backup was saved")
		for _, command := range []string{"restore " + file, "block a", "reset a", "cluster undrain n1", "cluster remove n1"} {
			expectRun(t, command+as+"backup", 1, "403", n)
		}
		expectRun(t, "cluster undrain n1"+as+"drainer", 0, "may own slots", n)
		expectRun(t, "cluster remove n1"+as+"drainer", 1, "403", n)

		names := regexp.MustCompile(`[a-z][a-z.|]+`).FindAllString(n.Do(t, "ACL CAT admin")+" "+n.Do(t, "ACL CAT clients"), -1)
		if len(names) < 40 {
			t.Fatalf("the commands are %q", names)
		}
		known := strings.ReplaceAll(user+" -rl.client.get -rl.client.list ", ".", "") // an alias lacks a dot
		for _, name := range names {
			if command, _, _ := strings.Cut(strings.ReplaceAll(name, ".", ""), "|"); !strings.Contains(known, " -"+command+" ") {
				t.Errorf("the user may run %s", name)
			}
		}
	})
}
