package ops

import (
	"cmp"
	"context"
	"fmt"
	"io"

	"github.com/rlserver/rlserver/policy/envoyconfig"
)

// AppliedDomains is the outcome of ApplyDomains.
type AppliedDomains struct{ Added, Changed, Deleted, Warnings []string }

// ApplyDomains makes all changes of a file with Envoy's domains, or none.
func (c *Core) ApplyDomains(ctx context.Context, caller Caller, put Replacement) (result AppliedDomains, err error) {
	a := c.begin(caller, ApplyDomains)
	a.dryRun = put.DryRun
	defer func() { err = a.end(err) }()
	text, err := io.ReadAll(put.File)
	if err := cmp.Or(a.check(), err); err != nil {
		return result, err
	}
	domains, warnings, err := envoyconfig.Parse(text, c.Policies.Bounds())
	if err != nil {
		return result, &Error{Invalid, err}
	}
	latest, err := Wait(ctx, c.Domains.Latest)
	if err != nil {
		return result, err
	}
	if err := caller.refuseKeysInDomains(c.View(), latest, domains, text); err != nil {
		return result, err
	}
	// The store checks the size too, but a dry run does not reach it.
	if err := latest.Replace(domains, put.Keep, 0).CheckSize(); err != nil {
		return result, &Error{Invalid, err}
	}
	diff := latest.Diff(domains, put.Keep)
	result = AppliedDomains{diff.Added, diff.Changed, diff.Deleted, append(warnings, restartWarnings(latest, domains)...)}
	if !a.addDiff(diff.Added, diff.Changed, diff.Deleted) {
		return result, nil
	}
	if err := finish(ctx, func(done func(error)) { a.stores().Domains.Replace(domains, put.Keep, done) }); err != nil {
		return result, err
	}
	for _, warning := range result.Warnings {
		c.Log.Warn("a domain for Envoy may not work as intended", "warning", warning)
	}
	return result, nil
}

// restartWarnings names the domains that lose counts by the change; see Domain.AppendBucket.
func restartWarnings(old *envoyconfig.Set, domains []*envoyconfig.Domain) (warnings []string) {
	for _, d := range domains {
		if before := old.Get(d.Name); before != nil && before.Policies != d.Policies && before.CountsSecrets && d.CountsSecrets {
			warnings = append(warnings, fmt.Sprintf("domain %+.64q: its counts by API key or authorization start again, "+
				"because a domain with policies: true counts the API key within a value", d.Name))
		}
	}
	return warnings
}
