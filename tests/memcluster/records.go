package memcluster

import "github.com/rlserver/rlserver/policy"

// ChangeRecords implements policy.RecordStore. The changes have no time.
func (f *Policies) ChangeRecords(changes []policy.RecordChange, done func(policy.RecordResult, error)) {
	var last policy.RecordResult
	err := f.editRecords(func(records *policy.Records) (err error) {
		for i := 0; i < len(changes) && err == nil; i++ {
			last, err = records.Apply(&changes[i], f.index+1, 0)
		}
		return err
	})
	done(last, err)
}

// SetGrant implements policy.RecordStore.
func (f *Policies) SetGrant(g policy.Grant, done func(int64, error)) {
	var previous int64
	err := f.editRecords(func(records *policy.Records) (err error) {
		previous, err = records.SetGrant(g)
		return err
	})
	done(previous, err)
}

// editRecords changes a copy of the records, and keeps it unless edit fails.
func (f *Policies) editRecords(edit func(*policy.Records) error) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.Err != nil {
		return f.Err
	}
	records := f.current().Records().Copy()
	if err := edit(records); err != nil {
		return err
	}
	f.index++
	f.view = f.current().WithRecords(records)
	return nil
}
