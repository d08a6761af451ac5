package ops

import (
	"cmp"

	"github.com/rlserver/rlserver/internal/report/display"
	"github.com/rlserver/rlserver/policy"
)

// Granted is the outcome of a grant.
type Granted struct {
	policy.Grant

	Previous int64 // the units of the grant that it replaced
	Warnings []string
}

// Grant grants units to a client in a policy or a shared bucket.
func (c *Core) Grant(caller Caller, client, name string, units int64, done func(Granted, error)) {
	a := c.beginFor(caller, Grant, client)
	run(a, caller.CheckName(client), done, func(view *policy.View, done func(Granted, error)) error {
		grant, err := view.NewGrant(client, name, units, c.Now())
		if err := cmp.Or(caller.refuseKeysInGrant(view, client, units), err); err != nil {
			return &Error{Invalid, err}
		}
		a.attrs = []any{"client", display.Readable(client), "bucket", display.Readable(grant.Bucket), "units", units}
		a.stores().Records.SetGrant(grant, func(previous int64, err error) {
			result := Granted{grant, previous, view.GrantWarnings(grant)}
			if err == nil {
				WarnOfPolicy(c.Log, name, result.Warnings...)
			}
			done(result, err)
		})
		return nil
	})
}
