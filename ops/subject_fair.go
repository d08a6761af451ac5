package ops

import (
	"fmt"
	"strings"

	"github.com/rlserver/rlserver/policy"
	"github.com/rlserver/rlserver/report/activity"
	"github.com/rlserver/rlserver/report/bucketname"
	"github.com/rlserver/rlserver/report/display"
)

// namedContenders is how many of those who share a fair bucket a note names.
const namedContenders = 3

// fairNotes says for each row of a fair bucket who has asked for most of it, with any of the bucket's policies.
func (q *inquiry) fairNotes(report *activity.Report) (notes []string) {
	for i := range q.rows {
		row := &q.rows[i]
		if row.rule == nil || row.rule.Fair == nil {
			continue
		}
		denied := map[bucketname.Name]int64{}
		for _, top := range report.MostDenied {
			denied[bucketname.Name{Policy: top.Policy, Bucket: top.Bucket}] = top.Count
		}
		var busiest []string
		for _, top := range (TopQuery{Asked: true}).Rank(q.caller, report) {
			name := bucketname.Name{Policy: top.Policy, Bucket: top.Bucket}
			if len(busiest) < namedContenders && q.contendsFor(name, row) {
				busiest = append(busiest, fmt.Sprintf("%s (%s, of which it denied %s)",
					display.Readable(q.withoutSecret(top.Bucket)), display.Count(top.Count), display.Count(denied[name])))
			}
		}
		if len(busiest) > 0 {
			notes = append(notes, fmt.Sprintf("In the last one to two minutes, most requests for the bucket of %s came from %s.",
				row.policyName(), strings.Join(busiest, ", ")))
		}
	}
	return notes
}

// contendsFor reports whether a name that RL.TOP lists belongs to the fair bucket of row.
func (q *inquiry) contendsFor(name bucketname.Name, row *foundRow) bool {
	rule := q.view.Get(name.Policy)
	if rule == nil || rule.BucketName() != row.rule.BucketName() {
		return false
	}
	values, isContender := name.ContenderValues(rule)
	return isContender && bucketname.Of(row.rule, bucketname.With(policy.Request{}, values)) == row.Name
}
