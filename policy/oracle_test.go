package policy

import (
	"fmt"
	"maps"
	"net"
	"slices"
	"strconv"
	"strings"

	"github.com/rlserver/rlserver/limit"
)

// naiveResolve is the reference implementation of Resolve for one scope and mode. It scans all
// policies and follows the documented order of precedence.
func naiveResolve(all map[string]*Rule, req *Request, scope string, mode Mode) []string {
	return naiveApplying(all, scope, mode, func(one *Rule) bool { return naiveMatches(one, req) })
}

// naiveApplying returns the sorted names of the policies that apply, among those that match.
func naiveApplying(all map[string]*Rule, scope string, mode Mode, matches func(*Rule) bool) (names []string) {
	var matching []*Rule
	for _, r := range all {
		for _, one := range naiveCombinations(r) {
			if !r.Exempt && r.ScopeName() == scope && r.Mode == mode && matches(one) {
				matching = append(matching, one)
			}
		}
	}
	if scope != DefaultScope {
		return strings.Fields(naiveWinner(matching))
	}
	for _, r := range matching {
		if !slices.ContainsFunc(matching, func(other *Rule) bool { return naiveReplaces(other, r) }) {
			names = append(names, r.Name)
		}
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// naiveReplaces is the manual's rule for two matching policies without a scope.
func naiveReplaces(a, b *Rule) bool {
	if a.Priority != b.Priority {
		return a.Priority > b.Priority
	}
	own, others := naiveConditions(a), naiveConditions(b)
	narrower, nowhereWider, namesAll := false, true, true
	for field, text := range others {
		within := own[field] != "" && naiveWithin(field, own[field], text)
		namesAll = namesAll && within
		if naiveBits(text) != "" {
			nowhereWider = nowhereWider && within
			narrower = narrower || len(naiveBits(own[field])) > len(naiveBits(text))
		}
	}
	moreSpecific := naiveBefore(a, b) || !naiveBefore(b, a) && narrower && nowhereWider
	if a.Block || b.Block {
		return moreSpecific && !a.Block && namesAll
	}
	isQuota := func(r *Rule) bool { return r.Window >= QuotaWindow && r.Algorithm != limit.Concurrency }
	oneKind := slices.Equal(a.perNames(), b.perNames()) && a.Cost == b.Cost && isQuota(a) == isQuota(b) &&
		(a.Algorithm == limit.Concurrency) == (b.Algorithm == limit.Concurrency)
	if (a.Endpoint == "") != (b.Endpoint == "") {
		return moreSpecific && oneKind && a.Endpoint != "" && !isQuota(a)
	}
	return moreSpecific && oneKind
}

func naiveConditions(r *Rule) map[string]string {
	all := map[string]string{"client": r.Client, "tier": r.Tier, "endpoint": r.Endpoint}
	for _, a := range r.Attrs {
		all[a.Name] = a.Pattern
	}
	maps.DeleteFunc(all, func(_, text string) bool { return text == "" })
	return all
}

// naiveWithin reports whether the condition wide covers the condition narrow, if both match one value.
func naiveWithin(field, narrow, wide string) bool {
	switch {
	case naiveBits(wide) != "":
		return len(naiveBits(narrow)) >= len(naiveBits(wide))
	case field != "endpoint":
		return naiveGlob(wide, narrow)
	}
	deeper := strings.Replace(narrow, "**", "**/**/**/**", 1)
	return naiveMatches(&Rule{Policy: Policy{Endpoint: wide}}, request("endpoint="+deeper))
}

// naiveCombinations returns a policy without lists for each combination of r's values.
func naiveCombinations(r *Rule) []*Rule {
	first := &Rule{Policy: r.Policy}
	first.Clients, first.Tiers, first.Endpoints, first.Attrs = nil, nil, nil, nil
	all := []*Rule{first}
	choose := func(values []string, set func(*Rule, string)) {
		var next []*Rule
		for _, before := range all {
			for _, value := range values {
				one := *before
				set(&one, value)
				next = append(next, &one)
			}
		}
		if next != nil {
			all = next
		}
	}
	choose(r.Clients, func(r *Rule, value string) { r.Client = value })
	choose(r.Tiers, func(r *Rule, value string) { r.Tier = value })
	choose(r.Endpoints, func(r *Rule, value string) { r.Endpoint = value })
	attrs := map[string][]string{}
	for _, a := range r.Attrs {
		attrs[a.Name] = append(attrs[a.Name], a.Pattern)
	}
	for name, values := range attrs {
		choose(values, func(r *Rule, value string) { r.Attrs = append(slices.Clip(r.Attrs), Attr{name, value}) })
	}
	return all
}

// naiveWinner returns the name of the policy that takes precedence among those that match, or "".
func naiveWinner(matching []*Rule) string {
	left := slices.DeleteFunc(slices.Clone(matching), func(r *Rule) bool {
		return slices.ContainsFunc(matching, func(other *Rule) bool { return naiveBefore(other, r) })
	})
	ranges := func(r *Rule) map[string]string {
		all := map[string]string{"client": naiveBits(r.Client)}
		for _, a := range r.Attrs {
			all[a.Name] = naiveBits(a.Pattern)
		}
		return all
	}
	fields := map[string]bool{}
	for _, r := range left {
		for field := range ranges(r) {
			fields[field] = true
		}
	}
	for _, field := range slices.Sorted(maps.Keys(fields)) {
		longest := 0
		for _, r := range left {
			longest = max(longest, len(ranges(r)[field]))
		}
		left = slices.DeleteFunc(left, func(r *Rule) bool { return ranges(r)[field] != "" && len(ranges(r)[field]) < longest })
	}
	name := ""
	for _, r := range left {
		if name == "" || r.Name < name {
			name = r.Name
		}
	}
	return name
}

// naiveBits returns an address or a range as its version and the bits of its prefix, or "" for a text.
func naiveBits(text string) string {
	host, length, isRange := strings.Cut(text, "/")
	ip := net.ParseIP(host)
	if ip == nil {
		return ""
	}
	bits, skipped := "", 0
	for _, b := range ip {
		bits += fmt.Sprintf("%08b", b)
	}
	if !strings.Contains(host, ":") {
		skipped = 96
	}
	if n, err := strconv.Atoi(length); isRange && (err != nil || skipped+n > 128) {
		return ""
	} else if isRange {
		bits = bits[:skipped+n]
	}
	for _, embedding := range []string{fmt.Sprintf("%096b", 0xffff), fmt.Sprintf("%032b%064b", 0x64ff9b, 0)} {
		if rest, ok := strings.CutPrefix(bits, embedding); ok {
			return "4" + rest
		}
	}
	return "6" + bits
}

// naiveValue reports whether the value of a field of req is want, or within it if that is a range.
func naiveValue(want, field, value string, req *Request) bool {
	if naiveBits(want) == "" {
		return want == value
	}
	bits := naiveBits(value)
	if full := naiveBits(req.Address.String()); len(full) > 65 && bits == full[:65] && (field == "client" || field == "address") {
		bits = full
	}
	return strings.HasPrefix(bits, naiveBits(want))
}

// naiveExemptions returns the scopes of the exemptions that match req, with "" for all scopes.
func naiveExemptions(all map[string]*Rule, req *Request) map[string]bool {
	scopes := map[string]bool{}
	for _, r := range all {
		if r.Exempt && r.Mode == Enforce && naiveMatchesAny(r, req) {
			scopes[r.Scope] = true
		}
	}
	return scopes
}

// naiveLift removes the names of the policies that an exemption lifts.
func naiveLift(all map[string]*Rule, names []string, exemptions map[string]bool) []string {
	return slices.DeleteFunc(names, func(name string) bool {
		return exemptions[all[name].ScopeName()] || exemptions[""] && !all[name].Block
	})
}

func naiveMatchesAny(r *Rule, req *Request) bool {
	return slices.ContainsFunc(naiveCombinations(r), func(one *Rule) bool { return naiveMatches(one, req) })
}

// naiveMatches reports whether req matches a policy without lists.
func naiveMatches(r *Rule, req *Request) bool {
	attrs := map[string]string{"client": string(req.Client)}
	if len(req.Tier) > 0 {
		attrs["tier"] = string(req.Tier)
	}
	if len(req.Endpoint) > 0 {
		attrs["endpoint"] = string(req.Endpoint)
	}
	for _, a := range req.Attrs {
		attrs[string(a.Name)] = string(a.Value)
	}
	for _, a := range r.Attrs {
		value, has := attrs[a.Name]
		if !has || !naiveGlob(a.Pattern, value) && !naiveValue(a.Pattern, a.Name, value, req) {
			return false
		}
	}
	for _, name := range r.Per {
		if _, has := attrs[name]; !has {
			return false
		}
	}
	if r.Endpoint != "" {
		if attrs["endpoint"] == "" || r.Exempt && (req.UncleanPath || strings.Contains(attrs["endpoint"], "//")) {
			return false
		}
		method, path, found := strings.Cut(attrs["endpoint"], " ")
		if !found {
			method, path = "", method
		}
		wantMethod, want, found := strings.Cut(r.Endpoint, " ")
		if !found {
			wantMethod, want = "", wantMethod
		}
		if wantMethod != "" && wantMethod != method || !naivePath(strings.Split(want, "/"), strings.Split(path, "/")) {
			return false
		}
	}
	return (r.Client == "" || naiveValue(r.Client, "client", attrs["client"], req)) && (r.Tier == "" || r.Tier == attrs["tier"])
}

func naivePath(want, path []string) bool {
	switch {
	case len(want) == 0:
		return len(path) == 0
	case want[0] == "**":
		return true
	case len(path) == 0:
		return false
	}
	return (want[0] == path[0] || strings.HasSuffix(want[0], "*") && path[0] != "" && naiveGlob(want[0], path[0])) && naivePath(want[1:], path[1:])
}

func naiveGlob(pattern, value string) bool {
	switch {
	case pattern == "":
		return value == ""
	case pattern[0] == '*':
		return naiveGlob(pattern[1:], value) || value != "" && naiveGlob(pattern, value[1:])
	case value == "":
		return false
	}
	return (pattern[0] == '?' || pattern[0] == value[0]) && naiveGlob(pattern[1:], value[1:])
}

// naiveBefore reports whether a takes precedence over b whatever their ranges and names, given that
// both match a request.
func naiveBefore(a, b *Rule) bool {
	kind := func(r *Rule) int {
		switch {
		case r.Endpoint == "":
			return 2
		case strings.Contains(r.Endpoint, "*"):
			return 1
		}
		return 0
	}
	globs := func(r *Rule) (n int) {
		for _, attr := range r.Attrs {
			if strings.ContainsAny(attr.Pattern, "*?") {
				n++
			}
		}
		return n
	}
	segment := func(s []string, i int) int {
		switch {
		case i >= len(s):
			return 1001
		case s[i] == "**":
			return 1002
		case strings.HasSuffix(s[i], "*"):
			return 1000 - len(s[i])
		}
		return 0
	}
	switch {
	case a.Priority != b.Priority:
		return a.Priority > b.Priority
	case (a.Client == "") != (b.Client == ""):
		return a.Client != ""
	case kind(a) != kind(b):
		return kind(a) < kind(b)
	}
	if kind(a) < 2 {
		x, y := strings.Split(a.Endpoint, "/")[1:], strings.Split(b.Endpoint, "/")[1:]
		for i := range max(len(x), len(y)) {
			if segment(x, i) != segment(y, i) && kind(a) == 1 {
				return segment(x, i) < segment(y, i)
			}
		}
		if m, n := strings.Contains(a.Endpoint, " "), strings.Contains(b.Endpoint, " "); m != n {
			return m
		}
	}
	switch {
	case (a.Tier == "") != (b.Tier == ""):
		return a.Tier != ""
	case len(a.Attrs)-globs(a) != len(b.Attrs)-globs(b):
		return len(a.Attrs)-globs(a) > len(b.Attrs)-globs(b)
	case globs(a) != globs(b):
		return globs(a) > globs(b)
	}
	return false
}
