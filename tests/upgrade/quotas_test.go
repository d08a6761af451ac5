package upgrade_test

import (
	"encoding/json"
	"fmt"
	"math"
	"net/http"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/rlserver/rlserver/internal/testing/servertest"
)

// Each quota has clients of three kinds. All use 100 units before the mistake.
const (
	busy  = iota // uses 20 during the mistake, and 10 more after the billing date
	reset        // does the same, is then reset, and uses 3
	idle         // uses no more
	kinds
)

const quotaClients = 3 * kinds // of each quota

const anchorLayout = "2006-01-02T15:04:05"

// count has the units of the current and the previous window.
type count struct{ used, previous int64 }

// quota is a yearly quota, a mistake in it, and the counts of each kind of client.
type quota struct {
	name    string
	billed  bool   // its true billing date passes during the mistake; otherwise it is half a year away
	mistake string // the policy's wrong words; without them, the clients get a wrong anchor unless billed is set

	mistaken *[kinds]count // nil if the counts depend on the second
	undone   [kinds]count
}

func quotaTable() []quota {
	const short, moved = "WINDOW 1s", "WINDOW 1y BUCKET @-other ANCHOR @anchor"
	oneWindow, twoWindows := [kinds]count{{130, 0}, {3, 0}, {100, 0}}, [kinds]count{{10, 120}, {3, 120}, {0, 100}}
	return []quota{
		{name: "billed", billed: true, mistaken: &twoWindows, undone: twoWindows},
		{name: "anchor", mistaken: &twoWindows, undone: oneWindow},
		{name: "window", mistake: short, undone: oneWindow},
		{name: "bucket", mistake: moved, mistaken: &[kinds]count{{30, 0}, {3, 0}, {0, 0}}, undone: oneWindow},
		{name: "billed-window", billed: true, mistake: short, undone: twoWindows},
		{name: "billed-bucket", billed: true, mistake: moved, mistaken: &[kinds]count{{10, 20}, {3, 20}, {0, 0}}, undone: twoWindows},
	}
}

// quotas is what a test has stored with feature level 7: a history, kept counts and previous windows. A release
// without that level has nil, whose methods do nothing.
type quotas struct {
	prefix   string
	mistakes []string // their IDs in the history
	history  string   // as the release prints it
	more     int64    // the units from useMore
	undone   bool
	bills    *bills
}

// makeMistakes stores the quotas of quotaTable and the plans of planTable on members, which may be of any release.
// All names start with prefix.
func makeMistakes(t *testing.T, bin binaries, members []*node, prefix string) *quotas {
	t.Helper()
	if bin.level < 7 {
		return nil
	}
	// A billing date must pass, and the clock of a release cannot be set. If a busy machine is not ready by
	// that date, new quotas get a later one.
	var q *quotas
	var date time.Time
	for lead := 4 * time.Second; !time.Now().Before(date); lead *= 2 {
		q, date = &quotas{prefix: fmt.Sprint(prefix, "-", lead)}, time.Now().Add(lead).Truncate(time.Second)
		q.begin(t, bin, members, date)
		q.bills = beginBills(t, bin, members, q.prefix, date)
	}
	<-time.After(time.Until(date))
	q.bills.finish(t, members)
	q.use(t, members, 10, busy, reset)
	owner := owners(t, members)
	q.each(func(row quota, client string, i int) {
		if i%kinds == reset {
			owner(client).retry(t, "RL.RESET", client, "POLICY", q.name(row))
		}
	})
	q.use(t, members, 3, reset)
	// The history gets a reset a moment later. The short windows' buckets may have been unused.
	q.each(func(row quota, client string, i int) {
		if i%kinds == reset && row.mistaken != nil {
			eventually(t, func() error {
				return matches(members[0].http(t, http.MethodGet, "/v1/history?name="+client, ""), "units erased")
			})
		}
	})
	awaitApplied(t, members)
	q.history = printHistory(t, bin, members[0], lastChange(t, members[0]))
	q.check(t, members[0])
	return q
}

// begin does all that precedes the billing date.
func (q *quotas) begin(t *testing.T, bin binaries, members []*node, date time.Time) {
	t.Helper()
	n, soon, far := members[0], date.UTC().Format(anchorLayout), date.UTC().AddDate(0, -6, 0).Format(anchorLayout)
	set := func(row quota, words string) {
		anchor := far
		if row.billed {
			anchor = soon
		}
		command := "RL.POLICY.SET @ TIER @ LIMIT 10000 ALGO fixed-window " + words
		n.retry(t, strings.Fields(strings.NewReplacer("@anchor", anchor, "@", q.name(row)).Replace(command))...)
	}
	importAnchors := func(row quota, anchor string) {
		file := "client,anchor\n"
		for i := range quotaClients {
			file += q.client(row, i) + "," + anchor + "\n"
		}
		run(t, bin.released, "clients", "import", "--url", n.adminURL(t), servertest.WriteFile(t, "clients.csv", file))
	}

	for _, row := range quotaTable() {
		if row.wrongAnchor() {
			set(row, "WINDOW 1y")
			importAnchors(row, far)
		} else {
			set(row, "WINDOW 1y ANCHOR @anchor")
		}
	}
	awaitApplied(t, members)
	q.use(t, members, 100, busy, reset, idle)
	for _, row := range quotaTable() {
		switch {
		case row.wrongAnchor():
			importAnchors(row, soon)
		case row.mistake != "":
			set(row, row.mistake)
		default:
			continue
		}
		q.mistakes = append(q.mistakes, lastChange(t, n))
	}
	awaitApplied(t, members)
	q.use(t, members, 20, busy, reset)
}

func (row quota) wrongAnchor() bool { return row.mistake == "" && !row.billed }

func (q *quotas) name(row quota) string { return q.prefix + "-" + row.name }

func (q *quotas) client(row quota, i int) string { return fmt.Sprint(q.name(row), "-", i) }

func (q *quotas) each(visit func(row quota, client string, i int)) {
	for _, row := range quotaTable() {
		for i := range quotaClients {
			visit(row, q.client(row, i), i)
		}
	}
}

// use charges the clients of some kinds. Client i uses i+1 times the units, so that no two have the same count.
func (q *quotas) use(t *testing.T, members []*node, units int, some ...int) {
	t.Helper()
	owner := owners(t, members)
	q.each(func(row quota, client string, i int) {
		if slices.Contains(some, i%kinds) {
			spend(t, owner(client), units*(i+1), "RL.CHECK", client, "TIER", q.name(row))
		}
	})
}

// useMore charges a unit, which must also reach the kept counts.
func (q *quotas) useMore(t *testing.T, members []*node) {
	t.Helper()
	if q != nil {
		q.use(t, members, 1, busy, reset)
		q.more++
	}
}

// check checks every client's counts and billing date through n.
func (q *quotas) check(t *testing.T, n *node) {
	t.Helper()
	if q == nil {
		return
	}
	q.bills.check(t, n)
	q.each(func(row quota, client string, i int) {
		counts, dateHasPassed := row.mistaken, row.billed || row.wrongAnchor()
		if q.undone {
			counts, dateHasPassed = &row.undone, row.billed
		}
		if counts == nil {
			return
		}
		want, wantMonths := counts[i%kinds], 6
		if i%kinds != idle {
			want.used += q.more
		}
		want = count{want.used * int64(i+1), want.previous * int64(i+1)}
		if dateHasPassed {
			wantMonths = 12
		}
		if got, months := usageOf(t, n, client, q.name(row)); got != want || months != wantMonths {
			t.Errorf("%s (undone: %t): %s has %+v for %d months, want %+v for %d", n.name, q.undone, client, got, months, want, wantMonths)
		}
	})
}

// checkAndUndo checks the history and the counts, undoes the mistakes, and checks that the true counts are back.
func (q *quotas) checkAndUndo(t *testing.T, bin binaries, members []*node) {
	t.Helper()
	if q == nil {
		return
	}
	settle(t, members)
	last, _, _ := strings.Cut(q.history, " ")
	for _, n := range members {
		if diff := cmp.Diff(sameWords(q.history), sameWords(printHistory(t, bin, n, last))); diff != "" {
			t.Errorf("history of %s (-want +got):\n%s", n.name, diff)
		}
	}
	q.check(t, members[0])
	q.useMore(t, members)
	for i, id := range q.mistakes {
		awaitApplied(t, members)
		run(t, bin.current, "undo", id, "--url", members[i%len(members)].adminURL(t))
	}
	awaitApplied(t, members)
	q.undone = true
	q.check(t, members[0])
	q.useMore(t, members)
	for _, n := range members {
		q.check(t, n)
	}
	q.bills.checkNextReport(t, members)
}

// sameWords rewrites the phrases of a history that differ between releases.
func sameWords(history string) string {
	history = strings.ReplaceAll(history, "units erased: at least ", "units erased: ") // 0.4.0 does not say it

	// Before 0.7.0, "MODE shadow removed" was "no MODE shadow".
	return regexp.MustCompile(`( {2}|, )no ([A-Z][^,\n]*)`).ReplaceAllString(history, "$1$2 removed")
}

// printHistory returns the change with the ID last, and all before it.
func printHistory(t *testing.T, bin binaries, n *node, last string) string {
	t.Helper()
	return run(t, bin.released, "history", "--from", last, "--count", "1000", "--url", n.adminURL(t))
}

// lastChange returns the ID of the latest change in the history.
func lastChange(t *testing.T, n *node) string {
	t.Helper()
	var history struct{ Changes []struct{ ID json.Number } }
	must(t, json.Unmarshal([]byte(strings.TrimPrefix(n.http(t, http.MethodGet, "/v1/history", ""), "200 OK")), &history))
	return history.Changes[0].ID.String()
}

// usageOf returns a client's counts, and the months until its window ends.
func usageOf(t *testing.T, n *node, client, tier string) (c count, months int) {
	t.Helper()
	reply, err := n.retry(t, "RL.USAGE", client, "TIER", tier, "PREVIOUS").ToAny()
	must(t, err)
	text, err := json.Marshal(reply)
	must(t, err)
	var rows []struct {
		Used     int64
		ResetMS  float64 `json:"reset_ms"`
		Previous struct{ Used int64 }
	}
	if err := json.Unmarshal(text, &rows); err != nil || len(rows) != 1 {
		t.Fatalf("%s: the usage of %s is %s (%v)", n.name, client, text, err)
	}
	const monthMS = 30.4 * 24 * 3600 * 1000
	return count{rows[0].Used, rows[0].Previous.Used}, int(math.Round(rows[0].ResetMS / monthMS))
}

// spend charges units exactly once with RL.CHECK or RL.ALLOW. It needs the key's owner, because a forwarded request
// may be charged although it fails.
func spend(t *testing.T, owner *node, units int, command ...string) {
	t.Helper()
	command = append(command, "COST", strconv.Itoa(units))
	reply, err := owner.retry(t, command...).ToArray()
	must(t, err)
	if allowed, err := reply[0].AsInt64(); err != nil || allowed != 1 {
		t.Fatalf("%q was denied (%v)", command, err)
	}
}
