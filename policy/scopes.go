package policy

// Limits on the number of scopes. Exemptions and prices do not count.
const (
	ScopeLimit = 256 // in a View; all of them may match one request
	MaxScopes  = 16  // in entries of the Raft log that were written below the feature level of more scopes
)

// takesScope reports whether the rule's scope counts towards ScopeLimit.
func (r *Rule) takesScope() bool { return !r.Exempt && !r.HasPrice }

// scopes returns the sorted scopes of the limits and blocks, with "" for the default scope.
func (v *View) scopes() []string {
	if v.scopeSizes == nil {
		return nil
	}
	return countsIn(v.scopeSizes).Keys()
}

// PeakScopes returns the most scopes that this view or a predecessor has had, even between two changes of one Apply.
func (v *View) PeakScopes() int { return v.peakScopes }

// countScope updates v.scopeSizes after r was added (sign 1) or removed (sign -1).
func (v *View) countScope(r *Rule, sign int) {
	if r.takesScope() {
		addCount(v.scopeSizes, r.Scope, sign)
		v.peakScopes = max(v.peakScopes, countsIn(v.scopeSizes).Len())
	}
}

// addCount adds n to the count of key, and deletes a count of 0.
func addCount(counts countTree, key string, n int) {
	if count, _ := countsIn(counts).Get(key); count+n > 0 {
		countsIn(counts).Set(key, count+n)
	} else {
		countsIn(counts).Delete(key)
	}
}

// checkScope returns an *Error if r needs a scope beyond ScopeLimit. sizes, which may be nil, counts the
// policies of each scope. They include old, which r replaces, unless that is nil.
func (r *Rule) checkScope(sizes countTree, old *Rule) error {
	if !r.takesScope() || sizes == nil || countsIn(sizes).Len() < ScopeLimit {
		return nil
	}
	if _, inUse := countsIn(sizes).Get(r.Scope); inUse {
		return nil
	}
	if old != nil && old.takesScope() {
		if size, _ := countsIn(sizes).Get(old.Scope); size == 1 {
			return nil
		}
	}
	return invalidf("SCOPE", "must be one of the %d scopes in use, because that is the maximum; got %s", ScopeLimit, quote(r.ScopeName()))
}
