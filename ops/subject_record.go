package ops

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/rlserver/rlserver/ops/adminapi"
	"github.com/rlserver/rlserver/policy"
	"github.com/rlserver/rlserver/report/display"
)

// The status page shows the first hashDigits of each of a record's first topShown key hashes.
const hashDigits = 8

// recordRows describes the record of a client, and its grants that have not ended at now.
func recordRows(view *policy.View, client string, now int64) (rows []adminapi.RecordRow) {
	add := func(name, value string) {
		if value != "" {
			rows = append(rows, adminapi.RecordRow{Name: name, Value: display.Readable(value)})
		}
	}
	if record, ok := view.Records().Get(client); ok {
		add("tier", record.Tier)
		for _, name := range slices.Sorted(maps.Keys(record.Attrs)) {
			add("attribute", name+"="+record.Attrs[name])
		}
		add("anchor", record.Anchor)
		add("API keys", describeKeys(record.Keys))
	}
	for _, g := range currentGrants(view, client, now) {
		add("grant", display.Grant(g.Units, g.Bucket, g.End))
	}
	return rows
}

func describeKeys(keys []policy.KeyHash) string {
	if len(keys) == 0 {
		return "none"
	}
	var starts []string
	for _, key := range keys[:min(len(keys), topShown)] {
		starts = append(starts, key.String()[:hashDigits]+"…")
	}
	return fmt.Sprintf("%d, with SHA-256 %s", len(keys), strings.Join(starts, " "))
}
