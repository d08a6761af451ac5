package policy

import (
	"fmt"
	"strings"
	"testing"
)

// Each request that is tried allocates, so the allocations measure the work.
func TestWorkForOwnBucketsGrowsWithRows(t *testing.T) {
	const count = 100
	each := func(format string) (all []string) {
		for i := range count {
			all = append(all, fmt.Sprintf(format, i))
		}
		return all
	}
	endpoints, models := strings.Join(each(" ENDPOINT /e%d"), ""), strings.Join(each(" ATTR model m%d"), "")
	for name, test := range map[string]struct {
		policies []string
		rows     int
	}{
		"keys":            {[]string{"p PER api_key" + endpoints}, count},
		"client and keys": {[]string{"p PER client,api_key" + models + endpoints}, count},
		"attribute":       {[]string{"p PER client,model" + models + endpoints}, count},
		"client":          {[]string{"p" + models + endpoints}, 1},
		"shared bucket":   {each("p%d PER api_key BUCKET b ENDPOINT /e%[1]d"), count},
		"other plan":      {[]string{"p PER api_key TIER free" + models + endpoints}, 0},
		"unknown value":   {[]string{"p PER api_key,team" + models + endpoints}, 0},
		"hidden":          {[]string{"p PER api_key" + endpoints, "first PRIORITY 9"}, 1},
	} {
		record := RecordChange{Name: "c", Tier: new("pro"), AddKeys: keysOf(each("key%d")...)}
		v, req := withRecords(t, viewOf(t, test.policies...), record), request("tier=pro")
		allocations := testing.AllocsPerRun(1, func() {
			if all, err := v.OwnBuckets(req); len(all) != test.rows || err != nil {
				t.Errorf("%s: %d rows, %v; want %d", name, len(all), err, test.rows)
			}
		})
		if allocations > 50*count {
			t.Errorf("%s: %v allocations", name, allocations)
		}
	}
}

func TestManyKeysAndEndpointsHideNoClientRule(t *testing.T) {
	var keys []string
	var endpoints strings.Builder
	for i := range 200 {
		keys = append(keys, fmt.Sprint("key", i))
		fmt.Fprint(&endpoints, " ENDPOINT /e", i)
	}
	v := viewOf(t, "keys PER api_key"+endpoints.String(), "last SCOPE z ENDPOINT /z")
	v = withRecords(t, v, RecordChange{Name: "c", AddKeys: keysOf(keys...)})
	if got := len(v.ClientRules(request())); got != len(keys)+1 {
		t.Errorf("%d buckets, want %d", got, len(keys)+1)
	}
}
