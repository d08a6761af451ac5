package backup

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"

	"github.com/rlserver/rlserver/policy"
)

// A record whose new billing date still waits must go on waiting after a restore, or its window would end early.

// formerDate is the JSON of policy.Record.Former and Until. It is the second line of a record's item.
type formerDate struct {
	Anchor string `json:"former_anchor"`
	Until  int64  `json:"until_ns"`
}

// HasWaitingDates reports whether a backup of view at now needs Header.WaitingDates.
func HasWaitingDates(view *policy.View, now int64) bool {
	for record := range view.Records().WithFormerDates() {
		if now < record.Until {
			return true
		}
	}
	return false
}

func appendFormerDate(item []byte, record *policy.Record, now int64) []byte {
	if now >= record.Until {
		return item
	}
	line, _ := json.Marshal(formerDate{record.Former, record.Until}) // strings and integers cannot fail
	return append(append(item, '\n'), line...)
}

// addFormerDate notes the second line of a record's item, which may be empty.
func (c *Contents) addFormerDate(client string, line []byte) error {
	if len(bytes.TrimSpace(line)) == 0 {
		return nil
	}
	var date formerDate
	err := json.Unmarshal(line, &date)
	if former := (policy.RecordChange{Name: client, Anchor: &date.Anchor}); err != nil || former.Check() != nil {
		return errors.New("the former billing date of a record is invalid")
	}
	if c.formerDates == nil {
		c.formerDates = map[string]formerDate{}
	}
	c.formerDates[client] = date
	return nil
}

// WithFormerDates returns a result of Planner.Clients in which each record that records lacks is created with its
// former date, and then gets the date that waits. That of an existing record waits like any other.
func (c *Contents) WithFormerDates(changes []policy.RecordChange, records *policy.Records, now int64) (all []policy.RecordChange) {
	for _, change := range changes {
		date := c.formerDates[change.Name]
		if _, exists := records.Get(change.Name); exists || now >= date.Until {
			all = append(all, change)
			continue
		}
		waiting := policy.RecordChange{Name: change.Name, Anchor: cmp.Or(change.Anchor, new("")), Until: date.Until}
		change.Anchor = &date.Anchor
		all = append(all, change, waiting)
	}
	return all
}
