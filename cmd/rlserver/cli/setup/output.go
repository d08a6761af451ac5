package setup

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path"
	"path/filepath"
	"slices"

	"github.com/rlserver/rlserver/internal/base/input"
	"github.com/rlserver/rlserver/internal/base/system"
)

const (
	operatorFolder = "operator"
	proxyFolder    = "proxy"
	appFolder      = "applications"

	recordFile    = operatorFolder + "/init.json"
	recordVersion = 3 // a release that knows only an earlier one would forget fields, and write files without them

	// newSuffix marks the new text of a file that the user has edited.
	newSuffix = ".new"
)

// record is what a run leaves for the next.
type record struct {
	Version int    `json:"version"`
	ID      string `json:"id"` // tells the folders of two clusters apart
	Choices
	Digests map[string]string `json:"sha256"` // of each derived file, without the user's edits
}

// output is the directory of --out. It collects a run's files until commit. Their names have slashes on every system.
type output struct {
	dir     string
	isNew   bool
	record  record
	pending map[string]string
	edited  []string
	dropped []string // the old values of secrets that this run drops

	warnings []string // about the files that were read
}

func openOutput(dir string) (*output, error) {
	dir, err := filepath.Abs(dir)
	if err != nil {
		return nil, err
	}
	out := &output{dir: dir, pending: map[string]string{}}
	entries, err := os.ReadDir(dir)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	if len(entries) > 0 {
		return out, out.readRecord()
	}
	out.isNew = true
	out.add(".gitignore", "# These folders contain secrets.\n*\n")
	out.record = record{Version: recordVersion, ID: randomHex(8), Digests: map[string]string{}}
	return out, nil
}

func (o *output) readRecord() error {
	name := o.path(recordFile)
	file, err := input.ReadFile(name)
	if errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("--out must be a new or empty directory, or that of an earlier run, but %s has files and no %s", o.dir, recordFile)
	}
	if err != nil {
		return err
	}
	err = json.Unmarshal(file.Text, &o.record)
	switch {
	case o.record.Version > recordVersion:
		return fmt.Errorf("%s has version %d, and this rlserver reads version %d: use a later release", name, o.record.Version, recordVersion)
	case err != nil:
		return fmt.Errorf("%s is damaged, so restore it from a copy: %w", name, err)
	case o.record.ID == "" || o.record.Proxy == "" || len(o.record.Hosts) == 0 || o.record.Digests == nil:
		return fmt.Errorf("%s is damaged, so restore it from a copy: it needs id, hosts, proxy and sha256", name)
	}
	o.record.Version = recordVersion
	return nil
}

func (o *output) path(name string) string { return filepath.Join(o.dir, filepath.FromSlash(name)) }

func (o *output) add(name, text string) { o.pending[name] = text }

// read returns a file as it will be after commit.
func (o *output) read(name string) (string, error) {
	if text, ok := o.pending[name]; ok {
		return text, nil
	}
	text, err := os.ReadFile(o.path(name))
	return string(text), err
}

// source returns one of the operator's files that only the first run creates.
func (o *output) source(name string) (string, error) {
	text, err := o.read(operatorFolder + "/" + name)
	return text, explainMissing(err)
}

func explainMissing(err error) error {
	if errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("%w\nPut the file back. A new one would not fit the running nodes", err)
	}
	return err
}

// derive adds a file that follows from the operator's files. If the user has edited it, it stays.
func (o *output) derive(name, text string) error {
	earlier := o.record.Digests[name]
	o.record.Digests[name] = digest(text)
	found, err := o.read(name)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		o.add(name, text)
	case err != nil:
		return err
	case found == text:
	case digest(found) == earlier:
		o.add(name, text)
	default:
		o.edited = append(o.edited, name)
		if digest(text) != earlier {
			o.add(name+newSuffix, text)
		}
	}
	return nil
}

// commit writes the files. The record comes last, so that the same command completes a later run that has failed.
func (o *output) commit(result *Result) error {
	for _, name := range slices.Sorted(maps.Keys(o.pending)) {
		if err := o.write(name, []byte(o.pending[name])); err != nil {
			return err
		}
		if folder := path.Dir(name); folder != "." && !slices.Contains(result.Changed, folder) {
			result.Changed = append(result.Changed, folder)
		}
	}
	for _, name := range o.edited {
		if _, err := o.read(name + newSuffix); err == nil {
			result.Conflicts = append(result.Conflicts, name)
		} else if path.Ext(name) == secretSuffix {
			result.Warnings = append(result.Warnings, name+" differs from the file in the folder operator, which other machines get")
		}
	}
	text, err := json.MarshalIndent(o.record, "", "  ")
	if err != nil {
		return err
	}
	return o.write(recordFile, append(text, '\n'))
}

func (o *output) write(name string, text []byte) error {
	if err := os.MkdirAll(filepath.Dir(o.path(name)), 0o700); err != nil {
		return err
	}
	return system.ReplaceFile(o.path(name), text)
}
