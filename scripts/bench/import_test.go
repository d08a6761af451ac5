package main

import "testing"

// A median would hide the one round in which a lease lapsed.
func TestImportLines(t *testing.T) {
	small := []importSample{{seconds: 1}, {seconds: 2}, {seconds: 1}}
	large := []importSample{{seconds: 10}, {seconds: 10, lapses: 1}, {seconds: 12}}
	got := map[string][3]string{}
	for _, line := range importLines(small, large) {
		got[line[0]] = [3]string(line[1:])
	}
	for title, want := range map[string][3]string{
		"until every process has all records, s": {"1.00", "10.0", "10.00 (5.00 to 12.00)"},
		"lapsed leases in all rounds":            {"0", "1", none},
	} {
		if got[title] != want {
			t.Errorf("%s: got %q, want %q", title, got[title], want)
		}
	}
}
