package node

import (
	"os"
	"path/filepath"
	"strconv"
	"strings"
)

// A note is a file in a member's --dir with one number, which the node can do without. See DESIGN.md.

// loadNote returns what saveNote has saved for this cluster, or else 0.
func (n *Node) loadNote(file string) uint64 {
	if n.member == nil {
		return 0
	}
	text, _ := os.ReadFile(filepath.Join(n.cfg.Cluster.Dir, file))
	cluster, digits, _ := strings.Cut(string(text), " ")
	number, err := strconv.ParseUint(digits, 10, 64)
	if err != nil || cluster != n.member.Standing().Cluster {
		return 0
	}
	return number
}

func (n *Node) saveNote(file string, number uint64) error {
	if n.member == nil {
		return nil
	}
	text := n.member.Standing().Cluster + " " + strconv.FormatUint(number, 10)
	return os.WriteFile(filepath.Join(n.cfg.Cluster.Dir, file), []byte(text), 0o600)
}
