package upgrade_test

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"
)

// Each quota has a client of each kind. All use 100 units before the mistake.
const (
	busy  = iota // uses 20 during the mistake, and 10 more after the billing date
	reset        // does the same, is then reset, and uses 3
	idle         // uses no more
	kinds
)

// count has the units of the current and the previous window.
type count struct{ used, previous int }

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

func (row quota) wrongAnchor() bool { return row.mistake == "" && !row.billed }
func (row quota) hasMistake() bool  { return row.mistake != "" || row.wrongAnchor() }

// quotas is some rows of quotaTable in a cluster, with their kept counts and previous windows.
type quotas struct {
	rows      []quota
	prefix    string
	date, far time.Time // the billing date that passes, and the other one
	more      int       // how often the test has used one more unit; with a mistake, that waits for the undo
}

// quotaClient is a client of a quota. Its units are a multiple of those in the table, so that all counts differ.
type quotaClient struct {
	row          quota
	policy, name string
	kind, factor int
}

func (c quotaClient) use(units int) step {
	return step{fmt.Sprintf("RL.CHECK %s TIER %s COST %d", c.name, c.policy, units*c.factor), having("allowed=1")}
}

func (q *quotas) clients() (all []quotaClient) {
	for _, row := range q.rows {
		policy := q.prefix + "-" + row.name
		for kind, name := range [kinds]string{"busy", "reset", "idle"} {
			c := quotaClient{row: row, policy: policy, name: policy + "-" + name, kind: kind, factor: len(all) + 1}
			all = append(all, c)
		}
	}
	return all
}

// storeQuotas stores the quotas of quotaTable and the plans of planTable, which wait for the same billing date.
func (d *data) storeQuotas(prefix string) {
	d.t.Helper()
	rows := quotaTable()
	if !d.keepsCounts {
		rows = slices.DeleteFunc(rows, quota.hasMistake)
	}
	// The clock of a release cannot be set. If a busy machine is not ready by the date, new quotas get a later one.
	q := new(quotas)
	var mistakes []mistake
	for lead := cmp.Or(d.lead, 4*time.Second); !time.Now().Before(q.date); lead *= 2 {
		date := time.Now().UTC().Add(lead).Truncate(time.Second)
		q = &quotas{rows: rows, prefix: fmt.Sprint(prefix, "-", lead), date: date, far: farAnchor()}
		mistakes = d.beginQuotas(q)
		d.beginBills(q)
	}
	d.quotas, d.mistakes = append(d.quotas, q), append(d.mistakes, mistakes...)
	<-time.After(time.Until(q.date))
	d.finishBills(q)
	d.tellAll(q.use(10, busy, reset))
	clients := slices.DeleteFunc(q.clients(), func(c quotaClient) bool { return c.kind != reset })
	for _, c := range clients {
		d.ask(d.owner(c.name), "RL.RESET "+c.name+" POLICY "+c.policy)
	}
	d.tellAll(q.use(3, reset))
	// The history gets a reset a moment later. The short windows' buckets may have been unused.
	for _, c := range clients {
		if c.row.mistaken != nil {
			d.await(step{"GET /v1/history?name=" + c.name, having("erased:")})
		}
	}
}

func (c *cluster) tellAll(steps []step) {
	c.t.Helper()
	for _, s := range steps {
		c.tell("%s", s.request)
	}
}

// beginQuotas does all that precedes the billing date.
func (d *data) beginQuotas(q *quotas) (mistakes []mistake) {
	d.t.Helper()
	set := func(row quota, words string) {
		name, anchor := q.prefix+"-"+row.name, q.far
		if row.billed {
			anchor = q.date
		}
		words = strings.NewReplacer("@anchor", anchor.Format(anchorLayout), "@", name).Replace(words)
		d.policy(name, "LIMIT 10000 ALGO fixed-window "+words)
	}
	importAnchors := func(anchor time.Time) {
		file := "client,anchor\n"
		for _, c := range q.clients() {
			if c.row.wrongAnchor() {
				file += c.name + "," + anchor.Format(anchorLayout) + "\n"
			}
		}
		d.apply("clients import", "clients.csv", file)
	}

	for _, row := range q.rows {
		if row.wrongAnchor() {
			set(row, "WINDOW 1y")
			importAnchors(q.far)
		} else {
			set(row, "WINDOW 1y ANCHOR @anchor")
		}
	}
	d.tellAll(q.use(100, busy, reset, idle))
	for _, row := range q.rows {
		name := q.prefix + "-" + row.name
		switch {
		case row.wrongAnchor():
			mistakes = append(mistakes, d.makeMistake(func() { importAnchors(q.date) }, d.listed("CLIENT", name+"-*")))
		case row.mistake != "":
			mistakes = append(mistakes, d.makeMistake(func() { set(row, row.mistake) }, d.listed("POLICY", name)))
		}
	}
	d.tellAll(q.use(20, busy, reset))
	return mistakes
}

// use returns the steps that charge the clients of some kinds.
func (q *quotas) use(units int, some ...int) (steps []step) {
	for _, c := range q.clients() {
		if slices.Contains(some, c.kind) {
			steps = append(steps, c.use(units))
		}
	}
	return steps
}

// useOne returns the steps that charge one more unit, either in the quotas with a mistake or in the others.
func (q *quotas) useOne(withMistake bool) (steps []step) {
	for _, c := range q.clients() {
		if c.kind != idle && c.row.hasMistake() == withMistake {
			steps = append(steps, c.use(1))
		}
	}
	return steps
}

// counts returns every client's counts and billing date, after a script has used some more units.
func (q *quotas) counts(more int, undone bool) (steps []step) {
	for _, c := range q.clients() {
		counts, dateHasPassed := c.row.mistaken, c.row.billed || c.row.wrongAnchor()
		if undone {
			counts, dateHasPassed = &c.row.undone, c.row.billed
		}
		if counts == nil {
			continue
		}
		want, start := counts[c.kind], q.far
		if c.kind != idle {
			want.used += more
			if undone || !c.row.hasMistake() {
				want.used += q.more
			}
		}
		if dateHasPassed {
			start = q.date
		}
		previous := "previous=null"
		if want.previous > 0 {
			previous = fmt.Sprintf("previous.used=%d previous.end_ms=%d", want.previous*c.factor, start.UnixMilli())
		}
		steps = append(steps, step{
			fmt.Sprintf("RL.USAGE %s TIER %s PREVIOUS", c.name, c.policy),
			having("used=%d end_ms=%d %s", want.used*c.factor, yearAfter(start).UnixMilli(), previous),
		})
	}
	return steps
}

// yearAfter returns the end of a yearly window. One that begins on February 29 ends on the 28th.
func yearAfter(start time.Time) time.Time {
	end := start.AddDate(1, 0, 0)
	if end.Day() != start.Day() {
		return end.AddDate(0, 0, -1)
	}
	return end
}
