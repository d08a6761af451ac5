package backup

import (
	"cmp"
	"fmt"

	"github.com/rlserver/rlserver/limit"
	"github.com/rlserver/rlserver/policy"
)

// routes says which of a cluster's policies read the counts of a backup's quotas.
type routes struct {
	view     *policy.View      // of the cluster, after the restore of the policies
	byPrefix map[string]*route // by the KeyPrefix in the backup
	gaining  map[string]bool   // the cluster's key prefixes that get counts from another
}

// route is the way of the counts in one bucket of the backup.
type route struct {
	bucket  string                  // its name in the backup
	readers []*policy.Rule          // one for each bucket of the cluster
	byName  map[string]*policy.Rule // the reader for each quota of the backup that the cluster can read
	unread  map[string]string       // for each of its namesakes that cannot read the counts, why
	why     string                  // one of these
}

func newRoutes(view *policy.View, quotas []*policy.Rule) *routes {
	all := &routes{view: view, byPrefix: map[string]*route{}, gaining: map[string]bool{}}
	for _, group := range byBucket(quotas) {
		prefix, r := group[0].KeyPrefix(), newRoute(view, group)
		all.byPrefix[prefix] = r
		for _, reader := range r.readers {
			all.gaining[reader.KeyPrefix()] = all.gaining[reader.KeyPrefix()] || reader.KeyPrefix() != prefix
		}
	}
	return all
}

// newRoute returns the route for quotas that share a bucket.
func newRoute(view *policy.View, quotas []*policy.Rule) *route {
	first := quotas[0]
	r := &route{bucket: first.BucketName(), byName: map[string]*policy.Rule{}, unread: map[string]string{}}
	seen := map[string]bool{}
	for _, quota := range quotas {
		reader := view.Get(quota.Name)
		if reader == nil {
			continue
		}
		if difference := reader.LayoutDifference(quota); difference != "" {
			r.unread[quota.Name] = fmt.Sprintf("policy %q has %s; restore the policies with --force, or give it the backup's options",
				quota.Name, difference)
			r.why = cmp.Or(r.why, r.unread[quota.Name])
			continue
		}
		r.byName[quota.Name] = reader
		if !seen[reader.KeyPrefix()] {
			seen[reader.KeyPrefix()] = true
			r.readers = append(r.readers, reader)
		}
	}
	renamed := view.RuleOf([]byte(first.KeyPrefix()))
	if r.readers == nil && renamed != nil && renamed.LayoutDifference(first) == "" {
		r.readers, r.unread = []*policy.Rule{renamed}, nil
	}
	r.why = cmp.Or(r.why, fmt.Sprintf("there is no policy %q; restore the policies too", first.Name))
	return r
}

// stays reports whether the counts with a key prefix are read where they are, and meet no others there.
func (all *routes) stays(prefix []byte) bool {
	r := all.byPrefix[string(prefix)]
	inPlace := r != nil && len(r.readers) == 1 && r.readers[0].KeyPrefix() == string(prefix)
	return inPlace && len(r.unread) == 0 && !all.gaining[string(prefix)]
}

// readersOf returns the policies that get a count, or why there are none. plan is the policy under which it is billed, or "".
func (r *route) readersOf(plan string) (_ []*policy.Rule, why string) {
	switch {
	case r.byName[plan] != nil:
		return []*policy.Rule{r.byName[plan]}, ""
	case r.unread[plan] != "":
		return nil, r.unread[plan]
	case r.readers == nil:
		return nil, r.why
	}
	return r.readers, ""
}

// reads reports whether r is a quota that can read a count with spec, which is nil for a previous window.
func reads(r *policy.Rule, spec *limit.Spec) bool {
	if spec == nil {
		return policy.KeepsPrevious(r.Spec)
	}
	return policy.IsQuota(r.Spec) && r.Reads(*spec)
}
