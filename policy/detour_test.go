package policy

import (
	"bytes"
	"fmt"
	"reflect"
	"strings"
	"testing"
)

// edited returns the policies in texts, with the detours that replacing those of before gives.
func edited(t *testing.T, before *View, texts ...string) *View {
	t.Helper()
	var set []*Rule
	for _, text := range texts {
		set = append(set, mustRead(t, text))
	}
	changes, e := before.Diff(set, false), Edit{ID: 1}
	for _, c := range changes {
		e.Policies = append(e.Policies, c.Name)
	}
	after, err := before.Apply(changes, 1)
	if err != nil {
		t.Fatal(err)
	}
	return after.Edited(before, e)
}

// countedAs names the buckets and limits that a charge of a policy by the client c also counts for.
func countedAs(v *View, name string) string {
	var all []string
	r := v.Get(name)
	for _, d := range v.Detours(r.Bucket(nil, request()), r.Limit, 0) {
		if d.Counts {
			all = append(all, fmt.Sprintf("%s %d", BucketNameOf(d.From), d.Spec.Limit))
		}
	}
	return strings.Join(all, ", ")
}

func TestDetoursOfPolicies(t *testing.T) {
	const p, q = "p TIER a LIMIT 1 WINDOW 1d", "q TIER b LIMIT 2 WINDOW 1d"
	for _, test := range []struct{ before, after, want string }{
		{q, "q TIER b LIMIT 9 WINDOW 1d", ""},
		{"q LIMIT 2 WINDOW 1h", "q LIMIT 2 WINDOW 1m", ""},
		{q, "q LIMIT 9 WINDOW 1m", "q 2"},
		{q, q + " BUCKET b", "q 2"},
		{q, q + " BUCKET b PER client,tier", ""},
		{q, q + " BUCKET b COST tokens", ""},
		{p, "q TIER a LIMIT 9 WINDOW 1m", "p 1"},
		{p, q, ""},
		{p + ";" + q, p + " BUCKET b;" + q + " BUCKET b", "q 2"},
		{p + ";" + q, p + " BUCKET q;" + q, ""},
		{p + ";" + q, p + ";q TIER b LIMIT 1 WINDOW 1d BUCKET p", ""}, // the charges of both look the same
		{p + " BUCKET q;" + q, "p TIER a LIMIT 1 WINDOW 1m BUCKET q;q TIER b LIMIT 2 WINDOW 1m", "q 2"},
		// Several policies have the same conditions.
		{p, "a TIER a LIMIT 1 WINDOW 1d BUCKET p;q TIER a LIMIT 9 WINDOW 1m", ""},
		{p, "a TIER a LIMIT 1 WINDOW 1d;q TIER a LIMIT 9 WINDOW 1m", ""},
		{p + ";z TIER a LIMIT 7 WINDOW 7d", "q TIER a LIMIT 1 WINDOW 1d;y TIER a LIMIT 7 WINDOW 7d", "p 1"},
		{q, "a TIER b LIMIT 2 WINDOW 1d BUCKET q;q TIER b LIMIT 7 WINDOW 7d BUCKET other", ""},
		// The plan for everybody counts what q leaves to it.
		{"all LIMIT 1 WINDOW 1d;" + q + " BUCKET all", "all LIMIT 1 WINDOW 1d;" + q + " MODE shadow", ""},
		{"all LIMIT 1 WINDOW 1d;" + q + " MODE shadow", "all LIMIT 1 WINDOW 1d;" + q + " BUCKET all", ""},
		{p + ";" + q + " BUCKET p", p + ";" + q + " MODE shadow", "p 2"},
	} {
		v := edited(t, exactView(t, strings.Split(test.before, ";")...), strings.Split(test.after, ";")...)
		if got := countedAs(v, "q"); got != test.want {
			t.Errorf("%s -> %s: got %q, want %q", test.before, test.after, got, test.want)
		}
	}
}

func changeClient(t *testing.T, v *View, e Edit, change RecordChange) *View {
	t.Helper()
	change.Name = "c"
	e.Clients = []string{"c"}
	return withRecords(t, v, change).Edited(v, e)
}

func TestDetoursOfRecords(t *testing.T) {
	v := exactView(t, "free ENDPOINT /api/* LIMIT 1 WINDOW 1d", "pro TIER pro ENDPOINT /api/*"+aMonth)
	v = changeClient(t, v, Edit{ID: 1}, RecordChange{Tier: new("pro"), Anchor: new("2026-01-15")})
	v = changeClient(t, v, Edit{ID: 2}, RecordChange{Attrs: map[string]string{"region": "eu"}})
	if v.detours != nil {
		t.Error("a new record or an unused attribute has a detour")
	}
	v = changeClient(t, v, Edit{ID: 3}, RecordChange{Delete: true})
	for _, name := range []string{"free", "pro"} {
		if got := countedAs(v, name); got != "pro 100" {
			t.Errorf("a charge of %s counts as %q, want pro 100", name, got)
		}
	}
}

func TestDetoursPairThePoliciesOfTwoPlans(t *testing.T) {
	const day, week = "day TIER a LIMIT 1 WINDOW 1d", "week TIER a LIMIT 7 WINDOW 7d"
	for _, test := range []struct{ policies, want string }{
		{day + ";" + week + ";p TIER b LIMIT 9 WINDOW 1d;q TIER b LIMIT 9 WINDOW 7d", "week 7"},
		{day + ";" + week + ";p TIER b LIMIT 9 WINDOW 7d;q TIER b LIMIT 9 WINDOW 1d", "day 1"},
		{week + ";p TIER b LIMIT 9 WINDOW 7d BUCKET week;q TIER b LIMIT 9 WINDOW 1d", ""},
		{week + ";p TIER b LIMIT 9 WINDOW 1d;q TIER b LIMIT 9 WINDOW 1m", ""},
		{week + ";q TIER b LIMIT 9 WINDOW 1m", "week 7"}, // as on a node of release 0.7.0
		{"all LIMIT 7 WINDOW 7d;q TIER b LIMIT 9 WINDOW 1m", ""},
	} {
		v := withRecords(t, exactView(t, strings.Split(test.policies, ";")...), RecordChange{Name: "c", Tier: new("a")})
		if got := countedAs(changeClient(t, v, Edit{ID: 1}, RecordChange{Tier: new("b")}), "q"); got != test.want {
			t.Errorf("%s: got %q, want %q", test.policies, got, test.want)
		}
	}
}

func TestDetoursAreBounded(t *testing.T) {
	v := withRecords(t, exactView(t, "p"+aMonth), RecordChange{Name: "c"})
	v = edited(t, v, "p ZONE Asia/Tokyo"+aMonth)
	key := v.Get("p").Bucket(nil, request())
	for id := uint64(2); id < 20; id++ {
		v = changeClient(t, v, Edit{ID: id}, RecordChange{Anchor: new(fmt.Sprintf("2026-01-%02d", id))})
	}
	if got := v.Detours(key, 0, 0); len(got) != maxSubjectChanges+1 || got[0].Edit != 19 {
		t.Errorf("got %+v, want the newest of the client, and that of the policy", got)
	}

	notes := make([]note, maxDetourNotes)
	for i := range notes {
		notes[i].client = fmt.Sprint(i)
	}
	table := v.detours.copy()
	table.add(20, 0, notes)
	table.trim(0)
	if got := v.withTable(table).Detours(key, 0, 0); len(got) != 1 || got[0].Edit != 1 {
		t.Errorf("after a large import: got %+v, want only that of the policy", got)
	}

	end := CountsKeptFor + undoGrace
	if v.MayDetour(key, end) || v.Edited(v, Edit{ID: 20, At: end}).detours != nil {
		t.Error("detours outlast their time")
	}
}

func saved(v *View) (all []byte) {
	v.SaveDetours(func(piece []byte) { all = append(all, piece...) })
	return all
}

func TestDetoursAreSaved(t *testing.T) {
	v := withRecords(t, exactView(t, "p"+aMonth, "q TIER q LIMIT 5 WINDOW 1d BURST 7"), RecordChange{Name: "c"})
	v = edited(t, v, "p BUCKET b"+aMonth)
	v = changeClient(t, v, Edit{ID: 2}, RecordChange{Anchor: new("2026-01-15")})
	v = changeClient(t, v, Edit{ID: 3, Undoes: 2}, RecordChange{Anchor: new("")})
	data := saved(v)
	loaded, err := v.WithoutDetours().WithDetours(data)
	if err != nil || !bytes.Equal(saved(loaded), data) || loaded.LastUndo() != 3 {
		t.Fatalf("the detours differ after loading; error: %v", err)
	}
	key := v.Get("p").Bucket(nil, request())
	if got, want := loaded.Detours(key, 0, 0), v.Detours(key, 0, 0); len(got) != 3 || !reflect.DeepEqual(got, want) {
		t.Errorf("got %+v, want three: %+v", got, want)
	}
	for n := range data {
		if cut, err := v.WithoutDetours().WithDetours(data[:n]); err == nil && !bytes.Equal(saved(cut), data[:n]) {
			t.Errorf("the first %d bytes end within a change, but were accepted", n)
		}
	}
}
