package cli

import (
	"fmt"
	"strings"
	"testing"

	"github.com/rlserver/rlserver/policy"
)

func hostPlans(t *testing.T) *recordHost {
	t.Helper()
	h := hostRecords(t)
	for _, tier := range []string{"free", "pro"} {
		rule, err := policy.ReadOne([]byte(`{"tier": "`+tier+`", "limit": 1, "window": "1s"}`), tier, h.Bounds())
		if err != nil {
			t.Fatal(err)
		}
		h.view = h.view.Set(rule)
	}
	return h
}

func TestImportCountsTheClientsOfUnknownTiers(t *testing.T) {
	h := hostPlans(t)
	const warning = `no policy has the tier "price_1Pq", so only policies without TIER apply`
	h.run(t, "client,tier\ncus_Z,price_1Pq\n", "import", "-").has(t, 0, "1 added", warning+" (1 client)")
	h.run(t, "", "set", "cus_Y", "--tier", "price_1Pq").has(t, 0, warning)

	// The count covers several requests and an unchanged record, and a client with two rows counts once.
	file := "client,tier\ncus_Z,price_1Pq\ncus_Z,price_1Pq\na,pro\nb,\n"
	for i := range policy.MaxRecordChanges + 1 {
		file += fmt.Sprintf("c%d,price_1Pq\n", i)
	}
	for _, flags := range [][]string{{"--dry-run"}, nil, nil} {
		got := h.run(t, file, append([]string{"import", "-"}, flags...)...)
		if got.has(t, 0, warning+" (5002 clients)"); strings.Count(got.stderr, "\n") != 1 {
			t.Errorf("%v: want one warning, got %s", flags, got.stderr)
		}
	}

	file = "client,tier\n"
	for i := range 300 {
		file += fmt.Sprintf("c%d,sub_%[1]d\n", i)
	}
	got := h.run(t, file, "import", "--dry-run", "-")
	if got.has(t, 0, "further warnings"); strings.Count(got.stderr, "\n") > 21 {
		t.Errorf("a tier for each client gives %s", got.stderr)
	}
}

func TestImportSelectsRows(t *testing.T) {
	const (
		export = "Customer,Plan,Status,Anchor,Live\nback,pro,canceled,2025-01-05,true\nback,free,Active,2026-03-07,true\n" +
			"gone,pro,canceled,never,true\nnew,pro,trialing,2026-04-01,true\ntest,pro,active,,false\n"
		asJSON = `[{"customer": "back", "plan": "pro", "status": "canceled", "live": true},
			{"status": "active", "customer": "back", "plan": "free", "anchor": "2026-03-07", "live": true},
			{"customer": "gone", "plan": "pro", "anchor": "never", "status": null, "live": true},
			{"customer": "new", "plan": "pro", "status": "trialing", "anchor": "2026-04-01", "live": true},
			{"customer": "test", "plan": "pro", "status": "active", "live": false}]`
		want = "client,tier,anchor\nback,free,2026-03-07\nnew,pro,2026-04-01\n"
	)
	for _, file := range []string{export, asJSON} {
		h := hostPlans(t)
		importing := func(flags string) outcome {
			return h.run(t, file, strings.Fields("import - --column client=customer --column tier=plan "+flags)...)
		}
		importing("").has(t, 1, `has "canceled" in`, "--select status=active,trialing")
		importing("--select status=activ,trialing --replace").has(t, 1, `no row has "activ"; did you mean`)
		importing("--select state=active").has(t, 1, `there is no column "state"; the file has`)
		importing("--select status=paid").has(t, 1, "--select leaves out every row", `"trialing"`)
		importing("--select active").has(t, 1, "want a column and its values")
		if len(h.batches) > 0 {
			t.Fatal("a refused import has changed records")
		}

		const running = "--select status=active,trialing,past_due --select live=true"
		h.run(t, "", "set", "gone", "--tier", "pro").has(t, 0)
		importing(running).has(t, 0, "2 added", "leaves out 3 rows", `no row has "past_due"`, "keep their records and tiers: 1")
		importing(running+" --replace").has(t, 0, "1 deleted, 2 unchanged")
		h.run(t, want, "import", "-", "--replace").has(t, 0, "0 added, 0 changed, 0 deleted, 2 unchanged")
		importing("--select plan=free --dry-run").has(t, 0, "1 unchanged", "leaves out 4 rows")
	}
}
