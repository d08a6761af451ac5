package policy

import (
	"slices"
	"strings"
)

// ClientValues returns Client and Clients as one list, or nil if the policy matches any client. The
// caller must not change the result.
func (p *Policy) ClientValues() []string { return joinValues(p.Client, p.Clients) }

// TierValues is like ClientValues, for Tier and Tiers.
func (p *Policy) TierValues() []string { return joinValues(p.Tier, p.Tiers) }

// EndpointValues is like ClientValues, for Endpoint and Endpoints.
func (p *Policy) EndpointValues() []string { return joinValues(p.Endpoint, p.Endpoints) }

func joinValues(one string, more []string) []string {
	if one == "" {
		return more
	}
	return append([]string{one}, more...)
}

// listFields returns the two fields of a policy that hold the values of CLIENT, TIER or ENDPOINT.
type listFields func(*Policy) (one *string, more *[]string)

func clientFields(p *Policy) (*string, *[]string)   { return &p.Client, &p.Clients }
func tierFields(p *Policy) (*string, *[]string)     { return &p.Tier, &p.Tiers }
func endpointFields(p *Policy) (*string, *[]string) { return &p.Endpoint, &p.Endpoints }

// listWord is like textWord, for an option that may be repeated.
func listWord(name, help string, fields listFields) Word {
	w := textWord(name, help, func(p *Policy) *string {
		one, more := fields(p)
		if *one == "" {
			return one
		}
		*more = append(*more, "")
		return &(*more)[len(*more)-1]
	})
	w.Repeat, w.List = true, true
	w.Get = func(p *Policy) [][]string {
		one, more := fields(p)
		if *more != nil {
			one, more = fields(p.Unpacked())
		}
		return slices.Collect(slices.Chunk(joinValues(*one, *more), 1))
	}
	return w
}

// compileConditions validates CLIENT, TIER, ENDPOINT and ATTR, and fills r.lists in this order. It
// drops repeated values, and sorts the attributes by name.
func compileConditions(r *Rule) error {
	if r.isPacked() {
		return compilePacked(r)
	}
	for _, builtin := range []struct {
		field  string
		fields listFields
	}{{attrClient, clientFields}, {attrTier, tierFields}, {attrEndpoint, endpointFields}} {
		one, more := builtin.fields(&r.Policy)
		values := joinValues(*one, *more)
		if values == nil {
			continue
		}
		values, err := r.addList(builtin.field, values)
		if err != nil {
			return err
		}
		if *one, *more = "", values; len(values) == 1 {
			*one, *more = values[0], nil
		}
	}
	return compileAttrs(r)
}

func compileAttrs(r *Rule) error {
	byName := map[string][]string{}
	for _, attr := range paced(r.Attrs) {
		byName[attr.Name] = append(byName[attr.Name], attr.Pattern)
	}
	if len(byName) > maxAttrs {
		return invalidf("ATTR", "may be given at most %d times with different names, got %d", maxAttrs, len(byName))
	}
	r.Attrs = nil
	for _, name := range sortedNames(byName) {
		if err := checkAttrName("ATTR", name); err != nil {
			return err
		}
		if name == attrClient || name == attrTier || name == attrEndpoint {
			return invalidf("ATTR", "%s is a built-in attribute; use %s", name, strings.ToUpper(name))
		}
		values, err := r.addList(name, byName[name])
		if err != nil {
			return err
		}
		for _, value := range values {
			r.Attrs = append(r.Attrs, Attr{name, value})
		}
	}
	return nil
}

// addList appends the conditions on field to r.lists, and returns their distinct values.
func (r *Rule) addList(field string, values []string) (distinct []string, _ error) {
	word := (&condition{field: field}).word()
	if len(values) == 0 {
		return nil, emptyListError(word)
	}
	seen := make(map[string]bool, min(len(values), MaxCombinations))
	for _, value := range paced(values) {
		if !seen[value] {
			seen[value], distinct = true, append(distinct, value)
		}
	}
	if n := int64(r.countCombinations()) * int64(len(distinct)); n > MaxCombinations {
		return nil, invalidf(word, "has %d values, which gives the policy %d combinations of values; at most %d are allowed",
			len(distinct), n, MaxCombinations)
	}
	list := make(conditionList, len(distinct))
	for i, value := range paced(distinct) {
		var err error
		if list[i], err = newCondition(field, value); err != nil {
			return nil, aboutValue(err, value)
		}
		if r.Exempt && field == attrEndpoint {
			list[i].form = cleanPathForm
		}
	}
	r.lists = append(r.lists, list)
	return distinct, nil
}

func emptyListError(word string) error {
	return invalidf(word, "must not be an empty list, which would match no request; omit it to match all")
}

// countCombinations returns the number of ways to choose one value from each list.
func (r *Rule) countCombinations() int {
	n := 1
	for _, list := range r.lists {
		n *= len(list)
	}
	return n
}

// listedCombinations returns what the rule counts towards maxListed.
func (r *Rule) listedCombinations() int {
	if n := max(r.countCombinations(), r.ranges.Len()); n > 1 {
		return n - r.longRanges()
	}
	return 0
}

// CallerWord returns the first option of the rule that needs the feature level of lists and exemptions, such as
// "EXEMPT" or "a list for TIER". It returns "" if there is none. A range is not such an option,
// because a lower level stores it as a text.
func (r *Rule) CallerWord() string {
	if r.Exempt {
		return "EXEMPT"
	}
	if r.Policy.Bucket != "" {
		return "BUCKET"
	}
	if word := r.prefixWord(); word != "" {
		return word
	}
	for _, list := range r.lists {
		switch x := &list[0]; {
		case len(list) > 1 || x.ranges != nil:
			return "a list for " + x.word()
		case x.endpoint != nil && slices.ContainsFunc(x.endpoint.segments, isPartial):
			return x.String()
		}
	}
	return ""
}
