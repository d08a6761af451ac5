package policy

import (
	"slices"
	"strconv"

	"github.com/rlserver/rlserver/limit"
)

// A price is a policy with PRICE. It has no limit and no bucket, and says what the requests that it matches cost.

// PriceAttr in COST makes a policy count the price of a request, unless the request has an attribute of that name.
const PriceAttr = "price"

// priceWord is PRICE. It sets HasPrice, so that a price of 0 differs from an omitted PRICE.
func priceWord() Word {
	w := numberWord("PRICE", "sets the cost of each matching request, up to a trillion units. A policy with "+
		"PRICE charges nothing itself. To make a limit charge the price, give that limit `COST price`",
		0, limit.MaxUnits, func(p *Policy) *int64 { return &p.Price })
	setNumber := w.Set
	w.Set = func(p *Policy, values [][]byte) error {
		err := setNumber(p, values)
		p.HasPrice = err == nil
		return err
	}
	w.Get = func(p *Policy) [][]string { return valueIf(p.HasPrice, strconv.FormatInt(p.Price, 10)) }
	return w
}

// checkPrice validates PRICE, and refuses the options that have no meaning with it.
func checkPrice(p *Policy) error {
	word := p.countingWord()
	switch {
	case p.Price < 0 || p.Price > limit.MaxUnits:
		return invalidf("PRICE", "must be an integer between 0 and %d, got %d", int64(limit.MaxUnits), p.Price)
	case p.Exempt:
		return invalidf("EXEMPT", "cannot be used with PRICE; PRICE 0 makes a request free")
	case p.Scope != "":
		return invalidf("SCOPE", "cannot be used with PRICE, because one list of prices serves all policies with COST price; got %s", quote(p.Scope))
	case p.Mode == Shadow:
		return invalidf("MODE", "must be enforce or off with PRICE, got shadow")
	case word != "":
		return invalidf(word, "cannot be used with PRICE, which has no limit and no bucket; give the limit a policy of its own, with COST price")
	}
	return nil
}

// Price returns the price that applies to req, or nil if the request costs the usual one unit. Of several, the
// most specific one applies. If the application may read the path in several ways, the dearest reading counts.
// A parameter of the query can only raise the price.
func (v *View) Price(req *Request) *Rule {
	if len(v.matcher.prices.shapes) == 0 {
		return nil
	}
	price := v.matcher.priceOfPaths(req)
	if v.matcher.readsQuery {
		for _, variant := range v.matcher.queryVariants(req) {
			price = dearer(price, v.matcher.priceOfPaths(variant))
		}
	}
	return price
}

// dearer returns other if it costs more than price, and otherwise price. Both may be nil.
func dearer(price, other *Rule) *Rule {
	if unitsOf(other) > unitsOf(price) {
		return other
	}
	return price
}

// priceOfPaths is Price without the query.
func (m *matcher) priceOfPaths(req *Request) *Rule {
	price := m.priceOfPath(req)
	for i := range req.Aliases {
		// A visitor's header may have chosen the prefix, so that the request's own path has a low price.
		price = dearer(price, m.priceOfPath(req.as(&req.Aliases[i])))
	}
	return price
}

// priceOfPath is priceOfPaths without the aliases.
func (m *matcher) priceOfPath(req *Request) *Rule {
	var p lookup
	p.init(m, req)
	price := m.prices.winner(&p)
	if !req.LoosePath {
		return price
	}
	var buf [maxStackPath]byte
	paths := foldedPaths{req: req}
	for folded, ok := paths.next(buf[:0]); ok; folded, ok = paths.next(buf[:0]) {
		p.loose, p.folding = true, paths.folding
		p.path = toLower(folded)
		other := m.prices.winner(&p)
		// A form that keeps empty segments serves only to let * match one. If no ENDPOINT matches it, the path's other
		// forms have the price. Otherwise a final slash would make a free path cost the default.
		if p.folding.empty && !p.folding.sent && (other == nil || other.list(attrEndpoint) == nil) {
			continue
		}
		price = dearer(price, other)
	}
	return price
}

// winner returns the policy that wins for p in an index with a single scope, or nil.
func (x *index) winner(p *lookup) *Rule {
	var one [1]Pick
	if picks := x.resolve(p, one[:0]); len(picks) > 0 {
		return picks[0].Rule
	}
	return nil
}

// unitsOf returns what a request with a result of View.Price costs.
func unitsOf(price *Rule) int64 {
	if price == nil {
		return 1
	}
	return price.Price
}

// uncountedPriceWarnings warns if changes set a price, and leave no policy that counts it.
func (v *View) uncountedPriceWarnings(changes []Change) []Warning {
	counts := func(r *Rule) bool { return r != nil && r.Cost == PriceAttr && r.Mode != Off }
	i := slices.IndexFunc(changes, func(c Change) bool { return c.New != nil && c.New.HasPrice && c.New.Mode != Off })
	if i < 0 || slices.ContainsFunc(changes, func(c Change) bool { return counts(c.New) }) {
		return nil
	}
	for r := range v.From("") {
		if counts(r) && !slices.ContainsFunc(changes, func(c Change) bool { return c.Name == r.Name }) {
			return nil
		}
	}
	return []Warning{changes[i].New.warning("PRICE", "no policy counts prices, so they have no effect: add COST price to the quotas")}
}
