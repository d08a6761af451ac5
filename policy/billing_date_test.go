package policy

import "testing"

// changed returns v after a change of the record c at a time, as a node proposes it.
func changed(t *testing.T, v *View, at string, c RecordChange) *View {
	t.Helper()
	c.Name = "c"
	c.Until = v.DateWaitsUntil(&c, utc(t, at))
	records := v.Records().Copy()
	if _, err := records.Apply(&c, 1, utc(t, at)); err != nil {
		t.Fatal(err)
	}
	return v.WithRecords(records)
}

func TestNewDateWaitsForTheEndOfTheWindow(t *testing.T) {
	const yearly = " ALGO fixed-window WINDOW 1y"
	type changes map[string]RecordChange // by their times
	to := func(anchor string) RecordChange { return RecordChange{Anchor: &anchor} }
	for name, test := range map[string]struct {
		other   string // a further policy
		changes changes
		ends    []string // of p's windows from January 10 on; the record has the tier pro and the 20th
	}{
		"an earlier day":    {"", changes{"01-10T00:00": to("2026-01-15")}, []string{"01-20", "02-15", "03-15"}},
		"a later day":       {"", changes{"01-10T00:00": to("2026-01-25")}, []string{"01-20", "01-25", "02-25"}},
		"no date":           {"", changes{"01-10T00:00": {Replace: true, Tier: new("pro")}}, []string{"01-20", "02-01"}},
		"the last minute":   {"", changes{"01-19T23:59": to("2026-01-25")}, []string{"01-20", "02-20", "02-25"}},
		"before that":       {"", changes{"01-19T23:58": to("2026-01-25")}, []string{"01-20", "01-25"}},
		"a longer quota":    {"y LIMIT 9 SCOPE y WINDOW 3mo ALGO fixed-window", changes{"01-21T00:00": to("2026-01-05")}, []string{"01-20", "02-20", "03-20", "04-20", "05-05"}},
		"another tier's":    {"y LIMIT 9 TIER team" + yearly, changes{"01-21T00:00": to("2026-01-05")}, []string{"01-20", "02-20", "03-05"}},
		"a deletion":        {"", changes{"01-10T00:00": {Delete: true}}, []string{"02-01"}},
		"a correction":      {"", changes{"01-10T00:00": to("2026-01-15"), "01-19T23:59": to("2026-01-05")}, []string{"01-20", "02-05"}},
		"the former date":   {"", changes{"01-10T00:00": to("2026-01-15"), "01-16T00:00": to("2026-01-20")}, []string{"01-20", "02-20"}},
		"a late correction": {"", changes{"01-10T00:00": to("2026-01-15"), "01-21T00:00": to("2026-01-20")}, []string{"01-20", "02-15", "02-20"}},
		"a plan in the same bucket": {
			"q LIMIT 9 TIER team BUCKET p" + monthly,
			changes{"01-10T00:00": {Tier: new("team"), Anchor: new("2026-01-15")}},
			[]string{"01-20", "02-15"},
		},
		"a plan with a new bucket": {
			"y LIMIT 9 TIER team" + yearly,
			changes{"01-10T00:00": {Tier: new("team"), Anchor: new("2026-01-15")}},
			[]string{"01-15", "02-15"},
		},
	} {
		t.Run(name, func(t *testing.T) {
			v := exactView(t, "p LIMIT 9 TIER pro"+monthly)
			if test.other != "" {
				v = v.Set(mustRead(t, test.other))
			}
			v = changed(t, v, "2027-01-01T00:00", RecordChange{Tier: new("pro"), Anchor: new("2026-01-20")})
			due, now := sortedNames(test.changes), utc(t, "2027-01-10T00:00")
			for _, want := range test.ends {
				end := utc(t, "2027-"+want+"T00:00")
				for ; len(due) > 0 && utc(t, "2027-"+due[0]) < end; due = due[1:] {
					v, now = changed(t, v, "2027-"+due[0], test.changes[due[0]]), utc(t, "2027-"+due[0])
				}
				if got := windowEnd(specAt(v, "p", "c", now), now); got != end {
					t.Fatalf("the window ends at %s, want %s", formatTime(got), want)
				}
				now = end
			}
		})
	}
}

func TestCorrectedDateLeavesNoTrace(t *testing.T) {
	right := changed(t, exactView(t, "p LIMIT 9"+monthly), "2027-01-01T00:00", RecordChange{Anchor: new("2026-01-20")})
	wrong := changed(t, right, "2027-01-10T00:00", RecordChange{Anchor: new("2026-01-15")})
	corrected := changed(t, wrong, "2027-01-11T00:00", RecordChange{Anchor: new("2026-01-20")})
	if corrected.Records().Checksum() != right.Records().Checksum() || corrected.Records().HasFormerDates() {
		t.Errorf("the record differs after its correction")
	}
	if wrong.Records().Checksum() == right.Records().Checksum() || !wrong.Records().HasFormerDates() {
		t.Errorf("the date that waits is missing from the checksum")
	}
}
