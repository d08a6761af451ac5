package admission

import (
	"fmt"
	"regexp"

	"github.com/rlserver/rlserver/client"
)

const (
	ownCost  = "cost" // the name of the request's own cost in Rule.CountIf
	maxNames = 15     // of the attributes of a request, besides its address
)

var (
	attrName = regexp.MustCompile(`^[a-zA-Z0-9][\w.-]{0,63}$`)
	noCost   = regexp.MustCompile(`^(client|tier|endpoint|address|host)$`)
)

var errChargedEarlier = fmt.Errorf("%w: an enclosing Rule has already charged this request, so give CountIf to that Rule",
	client.ErrInvalid)

// checkCountIf returns an error if the request's settlement could not follow CountIf.
func (r *Rule) checkCountIf(request client.Request) error {
	r.namesOnce.Do(func() { r.namesErr = r.checkNames() })
	if r.namesErr != nil {
		return r.namesErr
	}
	for name := range r.CountIf {
		if name != ownCost && !r.canAddCosts(request) {
			return fmt.Errorf("%w: with CountIf, Attrs and the costs must have at most %d names, including host and price",
				client.ErrInvalid, maxNames)
		}
	}
	return nil
}

// checkNames is the part of checkCountIf that is the same for all requests.
func (r *Rule) checkNames() error {
	for name, counts := range r.CountIf {
		switch {
		case counts == nil || !attrName.MatchString(name) || noCost.MatchString(name):
			return fmt.Errorf(`%w: CountIf must map names of costs, such as "failures", to functions; %q does not`, client.ErrInvalid, name)
		case name != ownCost && r.Limit != client.Limit{}:
			return fmt.Errorf("%w: with a Limit, the only name in CountIf is %q, got %q", client.ErrInvalid, ownCost, name)
		}
	}
	return nil
}

// canAddCosts reports whether a settlement has room for the price and for the costs of CountIf.
func (r *Rule) canAddCosts(request client.Request) bool {
	names := map[string]bool{priceAttr: true}
	if r.CostAttr != "" {
		names[r.CostAttr] = true
	}
	for name := range r.CountIf {
		names[name] = true
	}
	for _, attr := range request.Attrs {
		names[attr.Name] = true
	}
	return r.Limit == client.Limit{} && len(names) <= maxNames
}
