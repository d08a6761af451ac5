package envoyconfig

import (
	"fmt"

	"github.com/rlserver/rlserver/internal/base/yamldoc"
)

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
