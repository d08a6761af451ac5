package ops

import (
	"cmp"
	"slices"

	"github.com/rlserver/rlserver/policy"
	"github.com/rlserver/rlserver/report/display"
)

// Granted is the outcome of a grant.
type Granted struct {
	policy.Grant

	Previous int64 // the units of the grant that it replaced
	Warnings []string
}

// Grant grants units to a client in a policy or a shared bucket.
// Unless shown is nil, the current grant must have these units, which a form has shown; 0 means none.
func (c *Core) Grant(caller Caller, client, name string, units int64, shown *int64, done func(Granted, error)) {
	a := c.beginFor(caller, Grant, client)
	run(a, caller.CheckName(client), done, func(view *policy.View, done func(Granted, error)) error {
		grant, err := view.NewGrant(client, name, units, c.Now())
		if err := cmp.Or(caller.refuseKeysInGrant(view, client, units), err); err != nil {
			return &Error{Invalid, err}
		}
		a.attrs = []any{"client", display.Readable(client), "bucket", display.Readable(grant.Bucket), "units", units}
		if current := grantedUnits(view, client, grant.Bucket, grant.From); shown != nil && *shown != current {
			return errorf(WrongVersion, "the grant has changed to %s units since the page was loaded, "+
				"so check it and try again", display.Count(current))
		}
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

// currentGrants returns the grants of a client that have not ended at now.
func currentGrants(view *policy.View, client string, now int64) []policy.Grant {
	return slices.DeleteFunc(view.Records().Grants(client), func(g policy.Grant) bool { return g.End <= now })
}

// grantedUnits returns the units of a client's grant in a bucket, or 0 if it has none at now.
func grantedUnits(view *policy.View, client, bucket string, now int64) int64 {
	for _, g := range currentGrants(view, client, now) {
		if g.Bucket == bucket {
			return g.Units
		}
	}
	return 0
}
