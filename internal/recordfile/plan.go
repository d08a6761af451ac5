package recordfile

import (
	"errors"
	"fmt"
	"slices"

	"github.com/rlserver/rlserver/policy"
)

// Plan is what importing a file does.
type Plan struct {
	// Changes has the deletions first, because they may free keys. Each part is sorted by name. Every
	// change may be repeated.
	Changes []*Change

	Added, Changed, Unchanged, Deleted int

	Harm Harm
}

// Plan applies the file to a copy of existing. With replace, it deletes the records that the file omits.
// The error lists the invalid rows, or else those that conflict with each other or with a record.
func (f *File) Plan(existing *policy.Records, replace bool) (Plan, error) {
	records := existing.Copy()
	p, err := f.apply(existing, records, replace)
	p.Harm = findHarm(p.Changes, existing, records)
	return p, err
}

// Records returns what an import into an empty server stores. It fails as Plan does.
func (f *File) Records() (*policy.Records, error) {
	records := (*policy.Records)(nil).Copy()
	_, err := f.apply(nil, records, false)
	return records, err
}

// apply changes records, which is a copy of existing.
func (f *File) apply(existing, records *policy.Records, replace bool) (p Plan, err error) {
	if err := f.problems.Err(); err != nil {
		return p, err
	}
	if replace {
		if len(f.clients) == 0 {
			return p, errors.New("the file has no rows, so --replace would delete all records")
		}
		p.Changes = f.deleteOmitted(existing, records)
		p.Deleted = len(p.Changes)
	}
	const changed = 1<<64 - 1 // a version that no existing record has
	var conflicts Problems
	for _, c := range f.clients {
		result, err := records.Apply(&c.RecordChange, changed, 0)
		switch {
		case err != nil:
			conflicts.Add(f.locate(c, records, err))
			continue
		case result.Version != changed:
			p.Unchanged++
			continue
		case result.Existed:
			p.Changed++
		default:
			p.Added++
		}
		p.Changes = append(p.Changes, c)
	}
	return p, conflicts.Err()
}

// deleteOmitted deletes the existing records without a row from records, and returns those changes.
func (f *File) deleteOmitted(existing, records *policy.Records) (all []*Change) {
	for record := range existing.From("") {
		if f.byName[record.Name] == nil {
			c := &Change{RecordChange: policy.RecordChange{Name: record.Name, Delete: true}}
			_, _ = records.Apply(&c.RecordChange, 0, 0) // deleting a record cannot fail
			all = append(all, c)
		}
	}
	return all
}

// locate returns the line and the reason for which records refused c with err.
func (f *File) locate(c *Change, records *policy.Records, err error) (line int, _ error) {
	for i, key := range c.AddKeys {
		name, taken := records.Owner(key)
		if !taken || name == c.Name {
			continue
		}
		if other := f.byName[name]; other != nil && slices.Contains(other.AddKeys, key) {
			a, b := c.keyLines[i], other.keyLines[slices.Index(other.AddKeys, key)]
			return max(a, b), fmt.Errorf("another client has the same API key in line %d", min(a, b))
		}
		return c.keyLines[i], fmt.Errorf("the API key belongs to client %q; revoke it there first", name)
	}
	return c.Line, err
}
