// Package attrcost holds the AttrCost options of a call, for the Go client and the embedded server.
package attrcost

import "fmt"

// MaxUnits is the highest cost that the server accepts. It repeats limit.MaxUnits, which the client must not link.
const MaxUnits = 1_000_000_000_000

// List is an immutable list of costs. The first entry for a name overrides the others. The empty list is nil.
type List struct {
	Name  string
	Units int64
	Next  *List
}

// With returns a list in which name costs units.
func (l *List) With(name string, units int64) *List { return &List{Name: name, Units: units, Next: l} }

// Find returns the first entry for name, or nil.
func (l *List) Find(name string) *List {
	for l != nil && l.Name != name {
		l = l.Next
	}
	return l
}

// All yields the name and the units of each entry that is not overridden.
func (l *List) All(yield func(name string, units int64) bool) {
	for cost := l; cost != nil; cost = cost.Next {
		if l.Find(cost.Name) == cost && !yield(cost.Name, cost.Units) {
			return
		}
	}
}

// Zeroed returns a copy of the list in which all costs are 0.
func (l *List) Zeroed() *List {
	if l == nil {
		return nil
	}
	return l.Next.Zeroed().With(l.Name, 0)
}

// Validate returns an error that wraps invalid if a cost is out of range, or if there is any cost
// although the call does not use policies.
func (l *List) Validate(policies bool, invalid error) error {
	for ; l != nil; l = l.Next {
		if !policies {
			return fmt.Errorf("%w: AttrCost %q works only with policies, not with a Limit", invalid, l.Name)
		}
		if l.Units < 0 || l.Units > MaxUnits {
			return fmt.Errorf("%w: AttrCost %q must be 0 to %d, got %d", invalid, l.Name, int64(MaxUnits), l.Units)
		}
	}
	return nil
}
