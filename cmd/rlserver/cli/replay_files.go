package cli

import (
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/rlserver/rlserver/cmd/rlserver/cli/accesslog"
	"github.com/rlserver/rlserver/internal/base/input"
)

// logList collects the logs of a replay without opening them, because there may be more than can be open.
type logList struct {
	files []accesslog.File
	seen  map[[2]int64][]os.FileInfo // by size and time, so that each is compared with few others
}

func (c *replayCommand) logFiles() ([]accesslog.File, error) {
	list := logList{seen: map[[2]int64][]os.FileInfo{}}
	for _, path := range c.words {
		before := len(list.files)
		if path == "-" {
			list.files = append(list.files, accesslog.Stream("standard input", c.Stdin))
		} else if err := list.add(path); err != nil {
			return nil, err
		}
		if len(list.files) == before {
			return nil, fmt.Errorf("the folder %s has no files", input.Visible(path))
		}
	}
	return list.files, nil
}

// add takes a file, or all that are below a folder and not hidden.
func (l *logList) add(path string) error {
	info, err := os.Stat(path)
	if err != nil {
		return err
	}
	key := [2]int64{info.Size(), info.ModTime().UnixNano()}
	if slices.ContainsFunc(l.seen[key], func(other os.FileInfo) bool { return os.SameFile(info, other) }) {
		return fmt.Errorf("%s is given twice, which would count its requests twice", input.Visible(path))
	}
	l.seen[key] = append(l.seen[key], info)
	if !info.IsDir() {
		open := func() (io.ReadCloser, error) { return os.Open(path) }
		l.files = append(l.files, accesslog.File{Name: input.Visible(path), Open: open, Regular: info.Mode().IsRegular()})
		return nil
	}
	entries, err := os.ReadDir(path)
	for _, entry := range entries {
		if err == nil && !strings.HasPrefix(entry.Name(), ".") {
			err = l.add(filepath.Join(path, entry.Name()))
		}
	}
	return err
}
