package envoyconfig

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/rlserver/rlserver/internal/base/yamldoc"
)

// Store is the set of domains that the nodes of a cluster share. Its errors are those of policy
// writes, such as policy.ErrNotWritten.
type Store interface {
	// View returns this node's copy, which may be behind the cluster's.
	View() *Set
	// Latest calls done with a set that includes every write that has finished.
	Latest(done func(*Set, error))
	// Replace applies Set.Replace in one step, and calls done with the result.
	Replace(domains []*Domain, keep bool, done func(error))
}

// Set holds domains with distinct names. A nil *Set is empty.
type Set struct {
	byName map[string]*Domain
	sorted []*Domain
}

// NewSet returns a set of domains, which keep their versions. Of several domains with one name, it
// takes the last.
func NewSet(domains []*Domain) *Set {
	s := &Set{byName: make(map[string]*Domain, len(domains))}
	for _, d := range domains {
		s.byName[d.Name] = d
	}
	s.sorted = slices.SortedFunc(maps.Values(s.byName), byName)
	return s
}

func byName(a, b *Domain) int { return strings.Compare(a.Name, b.Name) }

// Get returns the domain with the given name, or nil.
func (s *Set) Get(name string) *Domain {
	if s == nil {
		return nil
	}
	return s.byName[name]
}

// All returns the domains, sorted by name. The caller must not change the slice.
func (s *Set) All() []*Domain {
	if s == nil {
		return nil
	}
	return s.sorted
}

// MediaType is the Content-Type of Set.Text.
const MediaType = "application/yaml"

// Text returns the documents of all domains. Parse returns the same domains for it.
func (s *Set) Text() string {
	if len(s.All()) == 0 {
		return noDomains + "\n"
	}
	texts := make([]string, len(s.sorted))
	for i, d := range s.sorted {
		texts[i] = d.Text
	}
	return strings.Join(texts, yamldoc.Separator)
}

// Changes lists the sorted names of the domains that Replace adds, changes and deletes.
type Changes struct{ Added, Changed, Deleted []string }

// Diff returns what Replace would change. A domain is changed if its text differs, even if only in
// a comment.
func (s *Set) Diff(domains []*Domain, keep bool) Changes {
	var c Changes
	next := NewSet(domains)
	for _, d := range next.All() {
		if old := s.Get(d.Name); old == nil {
			c.Added = append(c.Added, d.Name)
		} else if old.Text != d.Text {
			c.Changed = append(c.Changed, d.Name)
		}
	}
	for _, old := range s.All() {
		if !keep && next.Get(old.Name) == nil {
			c.Deleted = append(c.Deleted, old.Name)
		}
	}
	return c
}

// Replace returns a set of the given domains and, if keep is set, the other domains of s. Added and
// changed domains get the given version; the others keep theirs.
func (s *Set) Replace(domains []*Domain, keep bool, version uint64) *Set {
	var next []*Domain
	if keep {
		next = slices.Clone(s.All())
	}
	for _, d := range domains {
		if old := s.Get(d.Name); old != nil && old.Text == d.Text {
			next = append(next, old)
		} else {
			next = append(next, d.WithVersion(version))
		}
	}
	return NewSet(next)
}

// CheckSize returns an error if s is too large to be exported and applied again in one step. Every
// node calls it when it applies the Raft log, so a change of its limits needs a new feature level.
func (s *Set) CheckSize() error {
	size, nodes := -len(yamldoc.Separator), 0
	for _, d := range s.All() {
		size += len(yamldoc.Separator) + len(d.Text)
		nodes += d.nodes
	}
	switch {
	case size > MaxBytes:
		return fmt.Errorf("all domains together would have %d bytes; at most %d (4 MiB) are allowed", size, MaxBytes)
	case nodes > maxNodes:
		return fmt.Errorf("all domains together would have %d descriptors, counting every use of an alias; at most %d are allowed", nodes, maxNodes)
	}
	return nil
}
