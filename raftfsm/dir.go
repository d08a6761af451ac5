package raftfsm

import (
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"sync"

	"github.com/rlserver/rlserver/internal/base/system"
)

// lockDir creates the data directory if needed, and locks it for this node. Two nodes with
// the same directory would share a node id and could vote twice.
func lockDir(dir string) (io.Closer, error) {
	if err := makeDir(dir); err != nil {
		return nil, fmt.Errorf("the directory %s cannot be created: %w", dir, err)
	}
	f, err := os.OpenFile(filepath.Join(dir, "lock"), os.O_CREATE|os.O_RDWR, 0o600)
	if err != nil {
		return nil, fmt.Errorf("the directory %s cannot be used: %w", dir, err)
	}
	if err := system.Lock(f); err != nil {
		err = fmt.Errorf("the directory %s is in use by another process: each node needs a --dir of its own (%w)", dir, err)
		return nil, errors.Join(err, f.Close())
	}
	return f, nil
}

func nodeIDPath(dir string) string { return filepath.Join(dir, "node-id") }

// loadOrCreateNodeID returns the node id stored in dir, and the feature level that the directory
// needs, or 0 if any release can open it. On first use, it generates and saves an id.
func loadOrCreateNodeID(dir string, rand io.Reader) (id string, level uint64, err error) {
	path := nodeIDPath(dir)
	text, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		if id, err = newID(rand); err != nil {
			return "", 0, err
		}
		return id, 0, system.ReplaceFile(path, []byte(id+"\n"))
	}
	if err != nil {
		return "", 0, err
	}
	content := strings.TrimSpace(string(text))
	id, note, noted := strings.Cut(content, "\n")
	if noted {
		_, err = fmt.Sscanf(note, levelNoteFormat, &level)
	}
	switch {
	case err != nil || !isID(id):
		return "", 0, fmt.Errorf("%s must hold 40 hex digits, but holds %q: restore it, or start with an empty directory", path, content)
	case level > BuildLevel:
		return "", 0, fmt.Errorf("%s: %s (it has feature level %d)", dir, note, BuildLevel)
	}
	return id, level, nil
}

// newID returns a random id of 40 hex digits.
func newID(rand io.Reader) (string, error) {
	b := make([]byte, 20)
	if _, err := io.ReadFull(rand, b); err != nil {
		return "", err
	}
	return hex.EncodeToString(b), nil
}

// extendFile is system.ReplaceFile for a text that is at least as long as the file, and shorter than a sector.
// If the disk has no space for a new file, it overwrites the old one, which a disk does in one piece.
func extendFile(path string, text []byte) error {
	if err := system.ReplaceFile(path, text); !system.IsDiskFull(err) {
		return err
	}
	f, err := os.OpenFile(path, os.O_WRONLY, 0)
	if err != nil {
		return err
	}
	_, err = f.Write(text)
	return errors.Join(err, f.Sync(), f.Close())
}

// makeDir creates a directory and its missing parents, and syncs their names to disk.
func makeDir(dir string) error {
	if _, err := os.Stat(dir); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	parent := filepath.Dir(dir)
	if err := makeDir(parent); err != nil {
		return err
	}
	if err := os.Mkdir(dir, 0o750); err != nil && !errors.Is(err, fs.ErrExist) {
		return err
	}
	return system.SyncDir(parent)
}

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

// levelNoteFormat is the second line of the node-id file, from the node's first registration on.
// It protects the data directory from a downgrade: a release with a lower level refuses to
// start, and prints the line in its error. Without the line, that release could discard the bucket
// files before it halts on an unknown Raft log entry. The text must never change.
const levelNoteFormat = "this directory needs feature level %d: upgrade this node"

// levelNote tracks the feature level that the node-id file must name.
type levelNote struct {
	mu     sync.Mutex
	wanted uint64 // highest level that this node has used since its start
	saved  uint64 // level in the file; 0 if it names none
}

// saveLevelNote raises the wanted level to at least level, and writes it to the node-id file if the
// file names a lower one. After a failure, maintenanceLoop retries.
func (n *Node) saveLevelNote(level uint64) {
	note := &n.note
	note.mu.Lock()
	defer note.mu.Unlock()
	note.wanted = max(note.wanted, level)
	if note.wanted <= max(note.saved, firstLevel) {
		return
	}
	text := fmt.Appendf(nil, "%s\n"+levelNoteFormat+"\n", n.id, note.wanted)
	if err := extendFile(nodeIDPath(n.cfg.Dir), text); err != nil {
		n.cfg.Log.Warn("cannot save the feature level of the data directory", "err", err)
		return
	}
	note.saved = note.wanted
}
