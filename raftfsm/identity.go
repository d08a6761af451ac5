package raftfsm

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/rlserver/rlserver/internal/base/system"
)

// The cluster id is stored in its own file as well as in the Raft log. A starting node must present
// the id to connect to other nodes, but cannot apply its log until a leader reports which entries
// are committed.

func clusterIDPath(dir string) string { return filepath.Join(dir, "cluster-id") }

// readClusterID returns the cluster id saved in dir, or "" if there is none yet.
func readClusterID(dir string) (string, error) {
	text, err := os.ReadFile(clusterIDPath(dir))
	if errors.Is(err, fs.ErrNotExist) {
		return "", nil
	}
	if err != nil {
		return "", err
	}
	id := strings.TrimSpace(string(text))
	if !isID(id) {
		return "", fmt.Errorf("%s must hold 40 hex digits, but holds %q: restore it, or start with an empty directory", clusterIDPath(dir), id)
	}
	return id, nil
}

func writeClusterID(dir, id string) error {
	return system.ReplaceFile(clusterIDPath(dir), []byte(id+"\n"))
}

// persistClusterID saves the cluster id to its file once the Raft log provides the id. It fails if
// the file already names a different cluster.
func (n *Node) persistClusterID() error {
	inLog := n.fsm.View().Cluster
	inFile := *n.cluster.Load()
	switch {
	case inLog == "" || inLog == inFile:
		return nil
	case inFile != "":
		return fmt.Errorf("%s belongs to cluster %s, but its Raft log belongs to cluster %s: restore the directory, or start with an empty one", n.cfg.Dir, inFile, inLog)
	}
	switch err := writeClusterID(n.cfg.Dir, inLog); {
	case system.IsDiskFull(err):
		return nil // the next call tries again
	case err != nil:
		return err
	}
	n.cluster.Store(&inLog)
	return nil
}

// Cluster returns the id of this node's cluster as 40 hex digits, or "" if the node has not joined
// a cluster yet.
func (n *Node) Cluster() string {
	if id := n.fsm.View().Cluster; id != "" {
		return id
	}
	return *n.cluster.Load()
}

// Nonce returns a random number that distinguishes this run of the node from its other runs.
func (n *Node) Nonce() uint64 { return n.nonce }
