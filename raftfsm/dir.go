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
