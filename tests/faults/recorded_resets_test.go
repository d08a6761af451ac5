package faults_test

import (
	"io"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/rlserver/rlserver/internal/testing/servertest"
	"github.com/rlserver/rlserver/tests/harness"
)

// runOn runs a subcommand, and returns its output with single spaces.
func runOn(t *testing.T, n *harness.Node, command string) string {
	t.Helper()
	r := harness.Run(t, append(strings.Fields(command), "--url", "http://"+n.AdminAddr)...)
	if r.Exit != 0 {
		t.Fatalf("rlserver %s: %+v", command, r)
	}
	return strings.Join(strings.Fields(r.Stdout), " ")
}

// postReset submits a form of the status page.
func postReset(t *testing.T, n *harness.Node, query, form string) {
	t.Helper()
	request, err := http.NewRequestWithContext(t.Context(), http.MethodPost, "http://"+n.AdminAddr+"/v1/reset?"+query,
		strings.NewReader(form))
	if err != nil {
		t.Fatal(err)
	}
	request.Header.Set("Content-Type", "application/x-www-form-urlencoded")
	request.Header.Set("Origin", "http://"+n.AdminAddr)
	response, err := servertest.HTTPClient(t).Do(request)
	if err != nil {
		t.Fatal(err)
	}
	defer response.Body.Close()
	if page, _ := io.ReadAll(response.Body); response.StatusCode != http.StatusOK {
		t.Fatalf("the form for %s: %s\n%s", query, response.Status, page)
	}
}

// resetByEntrance resets the quota of client i through one of the entrances, and returns what the user is told.
func resetByEntrance(t *testing.T, n *harness.Node, i int) string {
	t.Helper()
	client := quotaClient(i)
	switch i % 4 {
	case 0:
		return n.Do(t, "RL.RESET "+client+" POLICY quota")
	case 1:
		return runOn(t, n, "reset "+client+" --policy quota")
	case 2:
		return runOn(t, n, "reset --policy quota --bucket "+client)
	}
	query := "client=" + client + "&policy=quota"
	page := adminGet(t, n, "/?"+query+"&confirm=reset")
	_, used, offered := strings.Cut(page, `name="used" value="`)
	if !offered {
		t.Fatalf("the page does not offer to reset the quota of %s", client)
	}
	used, _, _ = strings.Cut(used, `"`)
	postReset(t, n, query, "used="+used)
	return ":1"
}

// resetAndExpectRecords resets the first clients, and checks the replies, the audit log and the history.
func (q *quotas) resetAndExpectRecords(n *harness.Node, clients int) {
	t := q.t
	t.Helper()
	for i := range clients {
		if told := resetByEntrance(t, n, i); told != ":1" && !strings.Contains(told, "quota, bucket "+quotaClient(i)+": ") {
			t.Errorf("the reset of client %d: %s", i, told)
		}
		q.used[i] = 0
	}
	<-time.After(2 * time.Second) // resets are written each second
	history, log := runOn(t, n, "history --kind bucket --count 1000"), strings.Split(n.Log.String(), "\n")
	for i := range clients {
		audited := false
		for _, line := range log {
			audited = audited || strings.Contains(line, "quota "+quotaClient(i)+" (") && strings.Contains(line, "audit")
		}
		if listed := strings.Contains(history, "bucket "+quotaClient(i)+" in quota units erased: "); !listed || !audited {
			t.Errorf("the reset of client %d: in the history %v, in the audit log %v", i, listed, audited)
		}
	}
}

func TestResetsOfAQuotaAreRecorded(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T) {
		s := newTestCluster(t, nil)
		n := s.Nodes[0]
		q := s.newQuotas(t, 11, "")
		q.useAll(n, 7)
		postReset(t, n, "client="+quotaClient(10), "") // this form names no quota
		runOn(t, n, "reset "+quotaClient(10))
		n.Do(t, "RL.RESET "+quotaClient(10)+" POLICY *")
		if reply := n.Do(t, "RL.RESET nobody POLICY quota"); reply != ":0" {
			t.Errorf("the reset of an unknown client: %s", reply)
		}
		q.resetAndExpectRecords(n, 10)
		q.expectExact(n)
	})
}

// The second reset comes in the pause after the write of the first.
func TestResetsOfARemovedNodeAreRecorded(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T) {
		leader, others := harness.WaitLeader(t, harness.BalancedNodes(t)...)
		leaving := others[0]
		leaving.Do(t, "RL.POLICY.SET rate LIMIT 5 WINDOW 1h")
		harness.WaitPolicy(t, append(others, leader), "rate")
		for _, client := range []string{"first", "second"} {
			leaving.Do(t, "RL.CHECK "+client)
			leaving.Do(t, "RL.RESET "+client+" POLICY rate")
			<-time.After(100 * time.Millisecond) // in simulated time
		}
		leader.Do(t, "RL.NODE.REMOVE "+leaving.Name)
		<-time.After(2 * time.Second)
		if history := runOn(t, leader, "history"); !strings.Contains(history, "second") {
			t.Errorf("the history lacks the second reset: %s", history)
		}
	})
}
