package admin

import (
	"fmt"

	"github.com/rlserver/rlserver/ops/adminapi"
	"github.com/rlserver/rlserver/report/activity"
	"github.com/rlserver/rlserver/report/display"
)

// judgeCounts reports the counts that were given up, and those that one zone could take with it.
func (f *findings) judgeCounts(r *activity.Risks, report *activity.Report) {
	if past := report.GivenUpPast(); r.GivenUp > past {
		f.add(adminapi.TopicMembers, "", fmt.Sprintf("The counts of %s were given up, because %s was removed or had lost them",
			display.Plural(int(r.GivenUp-past), "slot"), display.Readable(r.GivenUpFrom)),
			"Their clients can use their units again. Load the latest backup with rlserver restore. This finding ends after an hour.")
	}
	for _, z := range r.Zones {
		if z.BothCopies > 0 {
			f.note(adminapi.TopicMembers, "", "Zone "+display.Readable(z.Name)+" holds both copies of "+display.Plural(z.BothCopies, "slot"),
				"If this lasts, start or undrain a member with another --failure-zone.")
		}
		if z.Majority {
			f.note(adminapi.TopicLeader, "", "Without zone "+display.Readable(z.Name)+", the voters have no majority",
				"If this lasts, run members in at least three zones, each with its --failure-zone.")
		}
	}
}
