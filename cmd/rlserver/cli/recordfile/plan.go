package recordfile

import (
	"errors"
	"fmt"
	"iter"
	"slices"

	"github.com/rlserver/rlserver/policy"
)

// Plan is what importing a file does.
type Plan struct {
	Added, Changed, Unchanged, Deleted int

	// LeftOut counts the records that stay although --select has left out all rows of their clients.
	LeftOut int

	Harm  Harm
	Moves Moves
	Tiers map[string]int // the clients to which the file gives each tier, for the first maxMoves tiers

	file     *File
	outcomes []outcome // by the first row of a client
	omitted  rowList   // the names of the records to delete
}

type outcome uint8

const (
	added outcome = iota
	changed
	unchanged
)

// Len returns the number of changes.
func (p *Plan) Len() int { return p.Added + p.Changed + p.Deleted }

// Skip leaves out the change of an existing record, and counts that as unchanged.
func (p *Plan) Skip(client string) {
	if first, listed := p.file.rows.find(client); listed && p.outcomes[first] == changed {
		p.outcomes[first] = unchanged
		p.Changed--
		p.Unchanged++
	}
}

// Changes iterates over the deletions, which may free keys, and then over the other changes by name. Every
// change may be repeated.
func (p *Plan) Changes(yield func(*Change) bool) {
	for i := range p.omitted.len() {
		c := p.omitted.at(i)
		c.Delete = true
		if !yield(c) {
			return
		}
	}
	for first := range p.file.rows.firsts() {
		if p.outcomes[first] != unchanged && !yield(p.file.client(first)) {
			return
		}
	}
}

// planner is the state of making a Plan.
type planner struct {
	Plan

	keys      keyIndex
	conflicts Problems
}

// Plan compares the file with the existing records, of which it keeps none. With replace, it deletes those that the
// file omits. The error lists the invalid rows, or else those that conflict with each other or with a record.
func (f *File) Plan(existing iter.Seq[policy.Record], replace bool) (Plan, error) {
	if err := f.problems.Err(); err != nil {
		return Plan{}, err
	}
	if replace && f.rows.len() == 0 {
		return Plan{}, errors.New("the file has no rows, so --replace would delete all records")
	}
	p := planner{Plan: Plan{file: f, outcomes: make([]outcome, f.rows.len()), Harm: newHarm(f.options.Rules)}}
	p.Tiers = map[string]int{}
	p.keys = indexKeys(&f.rows, &p.conflicts)
	total := 0
	for record := range existing {
		total++
		switch first, listed := f.rows.find(record.Name); {
		case listed:
			p.change(&record, first)
		case replace:
			p.delete(&record)
		default:
			p.keepKeys(&record, nil)
			if _, found := f.filter.leftOut.find(record.Name); found {
				p.LeftOut++
			}
		}
	}
	for first := range f.rows.firsts() {
		if p.outcomes[first] == added {
			p.Added++
			after, _ := p.preview(f.client(first), &policy.Record{})
			p.Moves.count(nil, &after)
		}
	}
	if total += p.Added - p.Deleted; total > policy.MaxRecords {
		return Plan{}, fmt.Errorf("there would be %d records; at most %d records are allowed", total, policy.MaxRecords)
	}
	return p.Plan, p.conflicts.Err()
}

// change compares a record with its rows.
func (p *planner) change(record *policy.Record, first int) {
	c := p.file.client(first)
	p.keepKeys(record, c.AddKeys)
	if after, differs := p.preview(c, record); differs {
		p.outcomes[first] = changed
		p.Changed++
		p.Harm.count(record, &after)
		p.Moves.count(record, &after)
	} else {
		p.outcomes[first] = unchanged
		p.Unchanged++
	}
}

// preview is called once for each client of the file.
func (p *planner) preview(c *Change, record *policy.Record) (after policy.Record, differs bool) {
	if c.Tier != nil && *c.Tier != "" && (p.Tiers[*c.Tier] > 0 || len(p.Tiers) < maxMoves) {
		p.Tiers[*c.Tier]++
	}
	after, differs, err := c.Preview(*record)
	if err != nil {
		p.conflicts.Add(c.Line, err)
	}
	return after, differs
}

// keepKeys reports the rows that take a key from a record. indexKeys has checked the keys that its own rows list.
func (p *planner) keepKeys(record *policy.Record, listed []policy.KeyHash) {
	for _, key := range record.Keys {
		if slices.Contains(listed, key) {
			continue
		}
		if row, _ := p.keys.find(key[:]); row.name != nil {
			p.conflicts.Add(row.line, fmt.Errorf("the API key belongs to client %q; move it with clients set", record.Name))
		}
	}
}

func (p *planner) delete(record *policy.Record) {
	p.Deleted++
	p.Moves.count(record, nil)
	p.omitted.add(&Change{RecordChange: policy.RecordChange{Name: record.Name}})
	for _, key := range record.Keys {
		if heir, _ := p.keys.find(key[:]); heir.name == nil {
			p.Harm.RevokedKeys++
		}
	}
}

// Records returns what an import into an empty server stores. It fails as Plan does.
func (f *File) Records() (*policy.Records, error) {
	records := (*policy.Records)(nil).Copy()
	plan, err := f.Plan(records.From(""), false)
	if err != nil {
		return nil, err
	}
	for c := range plan.Changes {
		if _, err := records.Apply(&c.RecordChange, 1, 0); err != nil {
			return nil, err
		}
	}
	return records, nil
}
