package cli

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"regexp"

	"github.com/rlserver/rlserver/cmd/rlserver/cli/listfile"
	"github.com/rlserver/rlserver/internal/base/input"
	"github.com/rlserver/rlserver/ops/adminapi"
)

// fileSuffix matches an extension, with what a browser or wget adds to the name of a second download.
var fileSuffix = regexp.MustCompile(`( ?\(\d+\))?(\.[a-zA-Z]+)?(( ?\(\d+\))?\.gz)?(\.\d)?$`)

var descriptorPath = regexp.MustCompile(`^/(dev|dev/fd|proc/[^/]+/fd)/[^/]+$`)

var notInListName = regexp.MustCompile(`[^\pL\pN_.-]+`)

// listName returns the name of the blocklist for the flags --from and --name, or "" without them.
func listName(from, name string) (string, error) {
	switch {
	case from == "" && name != "":
		return "", errors.New("--name needs --from FILE")
	case from == "" || name != "":
		return name, nil
	case from == "-" || descriptorPath.MatchString(from): // all piped lists would replace each other
		return "", errors.New("a list from a pipe needs --name NAME, by which a newer copy replaces it")
	}
	base := filepath.Base(from)
	return notInListName.ReplaceAllString(cmp.Or(fileSuffix.ReplaceAllString(base, ""), base), "-"), nil
}

// readList returns the text of the file at path, or of standard input for -, and a name for messages.
// The file may be packed with gzip.
func (c *call) readList(path string, encoding input.Encoding) (name string, _ input.File, _ error) {
	name, source := "standard input", c.Stdin
	if path != "-" {
		f, err := os.Open(path)
		if err != nil {
			return "", input.File{}, err
		}
		defer f.Close() //nolint:errcheck // it was only read
		name, source = path, f
	}
	unpacked, err := input.Unpack(source)
	if err != nil {
		return "", input.File{}, fmt.Errorf("%s cannot be read: %w", name, err)
	}
	file, err := encoding.ReadUpTo(unpacked, name, adminapi.MaxListBytes)
	if errors.Is(err, io.ErrUnexpectedEOF) {
		err = errors.New(name + " ends in the middle of its gzip data; download it again")
	}
	return name, file, err
}

// loadBlocklist returns the addresses and ranges in the list at path.
func (c *call) loadBlocklist(path string, encoding input.Encoding, o listfile.Options) ([]string, error) {
	name, file, err := c.readList(path, encoding)
	if err != nil {
		return nil, err
	}
	all, warnings, err := listfile.Read(name, file, o)
	for _, warning := range warnings {
		printWrapped(c.Stderr, "warning: ", warning)
	}
	return all, err
}
