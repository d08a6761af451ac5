package upgrade_test

import (
	"fmt"
	"net/http"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/rlserver/rlserver/internal/testing/servertest"
)

// addCustomers stores what feature level 6 offers: records, grants, shared buckets, lists, an exemption, a
// prefix and a domain with policies. n may be of any release; the subcommands are those of bin.released.
func (f *features) addCustomers(t *testing.T, bin binaries, n *node, prefix string) {
	t.Helper()
	send := func(command string) {
		n.retry(t, strings.Fields(strings.ReplaceAll(command, "@", prefix))...)
	}
	expect := func(command, want string) {
		f.lasting = append(f.lasting, exchange{strings.ReplaceAll(command, "@", prefix), want})
	}
	const plan = " WINDOW 1y ALGO fixed-window BUCKET @-plans"
	send("RL.POLICY.SET @-small TIER @-small LIMIT 10" + plan)
	send("RL.POLICY.SET @-large TIER @-large TIER @-huge ATTR region eu LIMIT 900" + plan)
	send("RL.POLICY.SET @-networks TIER @-networks PER address PREFIX4 24 LIMIT 1000 WINDOW " + window)
	send("RL.POLICY.SET @-partners TIER @-networks ATTR address 192.0.2.8/29 ATTR address 2001:db8:7::/48 EXEMPT")
	expect("RL.CHECK visitor TIER @-networks ADDRESS 192.0.2.9 COST 2000", "1 0 0 0 0 "+prefix+"-partners")

	list := servertest.WriteFile(t, prefix+".txt", "198.51.100.0/25\n198.51.100.200\n2001:db8:bad::/48\n")
	run(t, bin.released, "block", "--from", list, "--name", prefix, "--url", n.adminURL(t))
	expect("RL.CHECK visitor ADDRESS 198.51.100.7", "0 0 0 -1")
	expect("RL.CHECK 2001:db8:bad::1", "0 0 0 -1")

	domain := "domain: " + prefix + "-checked\npolicies: true\n"
	run(t, bin.released, "envoy", "apply", "--keep", "--url", n.adminURL(t), servertest.WriteFile(t, "domain.yaml", domain))
	f.domains = append(f.domains, domain)

	// The clients' windows end in about half a year, which is 1.3e10 to 1.8e10 ms.
	anchor := time.Now().AddDate(0, -6, 0).Format("2006-01") + "-15"
	for i := range 6 { // enough for every node to own some
		client := fmt.Sprint(prefix, "-customer", i)
		send("RL.CLIENT.SET " + client + " TIER @-small ATTR region eu APIKEY key-of-" + client + " ANCHOR " + anchor)
		byKey := newBucket(1000, "RL.CHECK", "stranger", "APIKEY", "key-of-"+client)
		n.retry(t, "RL.CLIENT.GET", client) // null is an error
		must(t, byKey.charge(n))
		send("RL.CLIENT.SET " + client + " TIER @-large")
		grant := "/v1/clients/" + client + "/grants/" + prefix + "-plans"
		eventually(t, func() error { return matches(n.http(t, http.MethodPut, grant, `{"units": 100}`), "^200 ") })
		f.buckets = append(f.buckets, byKey,
			newBucket(1000, "RL.CHECK", "visitor", "TIER", prefix+"-networks", "ADDRESS", fmt.Sprintf("10.0.%d.7", i)))
		expect("RL.CHECK "+client+" COST 1000 PEEK", `0 1000 \d+ 1[3-7]\d{9}`)
	}
}

// records returns all records with their versions, keys and grants, or nothing if the release has none.
func records(t *testing.T, bin binaries, n *node) string {
	t.Helper()
	if bin.level < 6 {
		return ""
	}
	list := n.http(t, http.MethodGet, "/v1/clients?count=1000", "")
	must(t, matches(list, `(?s)^200 .*"grants"`))
	return list
}

// checkRecords waits until all nodes list the wanted records.
func checkRecords(t *testing.T, bin binaries, nodes []*node, want string) {
	t.Helper()
	eventually(t, func() error {
		for _, n := range nodes {
			if diff := cmp.Diff(want, records(t, bin, n)); diff != "" {
				return fmt.Errorf("records of %s (-want +got):\n%s", n.name, diff)
			}
		}
		return nil
	})
}

// writeCustomer sets the record and the grant of the client that load keeps for n, and reports whether n
// confirmed both.
func writeCustomer(n *node, units int) bool {
	client, number := "load-"+n.name, strconv.Itoa(units)
	return n.do("RL.CLIENT.SET", client, "TIER", "rolling-small", "ATTR", "round", number).Error() == nil &&
		n.do("RL.GRANT", client, number, "POLICY", "rolling-plans").Error() == nil
}

// checkCustomer checks that the writes of writeCustomer through n are kept, up to the confirmed units.
func checkCustomer(t *testing.T, n *node, confirmed int) {
	t.Helper()
	record := n.http(t, http.MethodGet, "/v1/clients/load-"+n.name, "")
	for _, field := range []string{`"round": "(\d+)`, `"units": (\d+)`} {
		must(t, matches(record, field))
		have, _ := strconv.Atoi(regexp.MustCompile(field).FindStringSubmatch(record)[1])
		if have < confirmed {
			t.Errorf("%s confirmed a record and a grant with %d, but has %s", n.name, confirmed, record)
		}
	}
}

// checkMixedStatus checks that n, in a cluster of two releases with feature level 6 or more, knows the health of
// every process, lists usage and writes a backup. The subcommands are those of the binary in bin.
func checkMixedStatus(t *testing.T, bin string, n *node) {
	t.Helper()
	eventually(t, func() error {
		if status := n.http(t, http.MethodGet, "/v1/status", ""); strings.Contains(status, "unknown for") {
			return fmt.Errorf("%s lacks a report: %s", n.name, status)
		}
		return nil
	})
	for _, command := range [][]string{
		{"usage", "rolling-plans"}, {"top"}, {"clients", "export"}, {"backup", filepath.Join(t.TempDir(), "backup")},
	} {
		run(t, bin, append(command, "--url", n.adminURL(t))...)
	}
}

// testBackup restores a backup that the binary in from has written into an empty node with the binary in to.
func testBackup(t *testing.T, bin binaries, from, to string) {
	t.Helper()
	t.Parallel()
	source, target := newNodes(t, 1, bin.flags()...), newNodes(t, 1, bin.flags()...)
	start(t, from, source...)
	setPolicies(t, source[0], "saved")
	used := useFeatures(t, bin, source[0], "saved")
	buckets := slices.Concat(newBuckets(t, source[0], "saved", 10), used.buckets)
	chargeAll(t, source[0], buckets)
	mistaken := makeMistakes(t, bin, source, "saved")
	file := filepath.Join(t.TempDir(), "limits.backup")
	run(t, from, "backup", file, "--url", source[0].adminURL(t))

	start(t, to, target...)
	run(t, to, "restore", file, "--url", target[0].adminURL(t))
	checkBuckets(t, target, buckets)
	used.checkAndEnd(t, target)
	mistaken.check(t, target[0]) // a backup has previous windows, but nothing for an undo
	for _, export := range [][]string{{"policies", "export"}, {"clients", "export"}} {
		want := run(t, bin.current, append(export, "--url", source[0].adminURL(t))...)
		if diff := cmp.Diff(want, run(t, bin.current, append(export, "--url", target[0].adminURL(t))...)); diff != "" {
			t.Errorf("%s (-saved +restored):\n%s", export, diff)
		}
	}
}
