package policy

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
)

// maxNamed limits how many policies a warning names.
const maxNamed = 5

// lessByClient orders View.byClient: by scope, then by client, then by precedence.
func lessByClient(a, b *Rule) bool {
	return cmp.Or(strings.Compare(a.Scope, b.Scope), strings.Compare(a.Client, b.Client), strings.Compare(a.sortKey, b.sortKey)) < 0
}

// overlapping returns the other enforced policies of a scope that can match a request that r
// matches, by precedence. It examines at most 1,000 policies (maxCompared) without a client, and as
// many with one. If r names a client, the policies of other clients cost nothing.
func (v *View) overlapping(r *Rule, scope string) (all []*Rule) {
	if v.byClient == nil {
		return nil
	}
	scan := func(from string, wanted func(client string) bool) {
		compared := 0
		v.byClient.Ascend(&Rule{Policy: Policy{Scope: scope, Client: from}}, func(other *Rule) bool {
			if compared++; compared > maxCompared || other.Scope != scope || !wanted(other.Client) {
				return false
			}
			if other.Name != r.Name && other.Mode == Enforce && r.overlaps(other) {
				all = append(all, other)
			}
			return true
		})
	}
	scan("", func(client string) bool { return client == "" })
	// A zero byte sorts before every client, because clients are printable.
	scan(cmp.Or(r.Client, "\x00"), func(client string) bool { return r.Client == "" || client == r.Client })
	slices.SortFunc(all, func(a, b *Rule) int { return strings.Compare(a.sortKey, b.sortKey) })
	return all
}

// overlaps reports whether a request can meet the TIER, ENDPOINT and ATTR conditions of both rules.
// It assumes that two patterns with wildcards for one attribute overlap.
func (r *Rule) overlaps(other *Rule) bool {
	if r.Tier != "" && other.Tier != "" && r.Tier != other.Tier {
		return false
	}
	for _, a := range r.Attrs {
		for _, b := range other.Attrs {
			if a.Name == b.Name && (excludes(a.Pattern, b.Pattern) || excludes(b.Pattern, a.Pattern)) {
				return false
			}
		}
	}
	return r.endpoint.overlaps(other.endpoint)
}

// excludes reports whether value has no wildcard and does not match pattern.
func excludes(pattern, value string) bool {
	return !isGlob(value) && !globMatches(pattern, []byte(value))
}

// overlaps reports whether an endpoint can match both patterns. A nil pattern matches any endpoint.
func (p *pattern) overlaps(o *pattern) bool {
	if p == nil || o == nil {
		return true
	}
	if p.method != "" && o.method != "" && p.method != o.method {
		return false
	}
	a, b := strings.Split(p.path, "/"), strings.Split(o.path, "/")
	for ; len(a) > 0 && len(b) > 0 && a[0] != anySegments && b[0] != anySegments; a, b = a[1:], b[1:] {
		if a[0] != b[0] && a[0] != oneSegment && b[0] != oneSegment {
			return false
		}
	}
	return len(a)+len(b) == 0 || len(a) > 0 && a[0] == anySegments || len(b) > 0 && b[0] == anySegments
}

// unconditional reports whether the rule has no condition besides CLIENT.
func (r *Rule) unconditional() bool {
	return r.Tier == "" && r.endpoint == nil && len(r.Attrs) == 0 && !slices.ContainsFunc(r.Per, func(name string) bool { return name != attrClient })
}

// otherScopeWarnings warns if r sets the limit of one client, but policies in other scopes limit
// that client too. An operator who raises the limit would otherwise expect the client to pass.
func (v *View) otherScopeWarnings(r *Rule) []Warning {
	if r.Client == "" || r.Blocks() || r.Mode != Enforce {
		return nil
	}
	var names []string
	for _, scope := range v.scopes() {
		if scope == r.Scope {
			continue
		}
		for _, other := range v.overlapping(r, scope) {
			names = append(names, fmt.Sprintf("%s (scope %s)", other.Name, other.ScopeName()))
			if other.unconditional() {
				break // the policies after it never apply to this client
			}
		}
	}
	if len(names) == 0 {
		return nil
	}
	return []Warning{r.warning("SCOPE", fmt.Sprintf("it applies only in scope %s, so client %s is still limited by %s",
		r.ScopeName(), quote(r.Client), joinNames(names)))}
}

// blockConflicts warns if r is a block that other policies override, or if r overrides blocks.
func (v *View) blockConflicts(r *Rule) []Warning {
	if r.Mode != Enforce {
		return nil
	}
	var names []string
	for _, other := range v.overlapping(r, r.Scope) {
		if first, second := byPrecedence(r, other); second.Blocks() && !first.Blocks() {
			names = append(names, other.Name)
		}
	}
	if len(names) == 0 {
		return nil
	}
	format := "in scope %s it takes precedence over the block %s, so requests that match both are not blocked: give the block its own SCOPE"
	if r.Blocks() {
		format = "in scope %s this block is overridden by %s, so requests that match both are not blocked: give the block its own SCOPE"
	}
	return []Warning{r.warning("", fmt.Sprintf(format, r.ScopeName(), joinNames(names)))}
}

func joinNames(names []string) string {
	if len(names) > maxNamed {
		return strings.Join(names[:maxNamed], ", ") + " and others"
	}
	return strings.Join(names, ", ")
}
