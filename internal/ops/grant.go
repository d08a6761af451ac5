// Package ops holds the operator's functions that several entrances share. An entrance parses a request,
// checks the caller's rights, calls one of them, and formats the result.
package ops

import "github.com/rlserver/rlserver/policy"

// Policies reads the policies and records, including every change that any node committed before the call.
// done may write to the store.
type Policies interface {
	Latest(done func(*policy.View, error))
}

// Grants sets grants.
type Grants struct {
	Policies Policies
	Store    policy.RecordStore
	Now      func() int64 // Unix nanoseconds
}

// Granted is the outcome of a grant.
type Granted struct {
	policy.Grant

	Previous int64 // the units of the grant that it replaced
	Warnings []string
}

// Set grants units to a client in a policy or a shared bucket. It does not block, and calls done once, from
// any goroutine. A mistake in the arguments is a *policy.Error; other errors are those of the store.
func (g Grants) Set(client, name string, units int64, done func(Granted, error)) {
	g.Policies.Latest(func(view *policy.View, err error) { // the client's anchor or the policy may be new
		var result Granted
		if err == nil {
			result.Grant, err = view.NewGrant(client, name, units, g.Now())
		}
		if err != nil {
			done(Granted{}, err)
			return
		}
		result.Warnings = view.GrantWarnings(result.Grant)
		g.Store.SetGrant(result.Grant, func(previous int64, err error) {
			result.Previous = previous
			done(result, err)
		})
	})
}
