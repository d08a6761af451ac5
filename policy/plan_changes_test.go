package policy

import (
	"fmt"
	"testing"
)

func TestPlanChangesReadOnlyWhatHasChanged(t *testing.T) {
	before := exactView(t, "p LIMIT 100 WINDOW 1mo ALGO fixed-window")
	records := before.Records().Copy()
	for i := range 20_000 {
		records.Put(&Record{Name: fmt.Sprint("c", i)})
		if _, err := records.SetGrant(Grant{Client: fmt.Sprint("c", i), Bucket: "p", Units: 5, End: 100}); err != nil {
			t.Fatal(err)
		}
	}
	before = before.WithRecords(records)
	after := withRecords(t, before, RecordChange{Name: "c7", Tier: new("pro")})
	after, _, _ = withGrant(t, after, "c9", "p", 0, 1)
	after = after.Set(mustRead(t, "rate SCOPE rate LIMIT 5 WINDOW 1s"))
	if c := after.PlanChangesSince(before); c.Everywhere || fmt.Sprintf("%s", c.Homes) != "[c7 c9]" {
		t.Errorf("got %s, everywhere: %t", c.Homes, c.Everywhere)
	}
	read := 0
	for range records.grants.unshared(&after.records.grants) {
		read++
	}
	for range records.numbered.unshared(&after.records.numbered) {
		read++
	}
	if read != 2*pageItems {
		t.Errorf("%d items are compared, want one page of records and one of grants", read)
	}
}
