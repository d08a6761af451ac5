package cli

import (
	"cmp"
	"errors"
	"path/filepath"
	"regexp"

	"github.com/rlserver/rlserver/internal/base/input"
	"github.com/rlserver/rlserver/internal/format/adminapi"
	"github.com/rlserver/rlserver/internal/format/listfile"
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

// loadBlocklist returns the addresses and ranges in the file at path, or in standard input for -.
// The file may be packed with gzip.
func (c *call) loadBlocklist(path string, o listfile.Options) ([]string, error) {
	name, file, err := readArgumentUpTo(path, c.Stdin, adminapi.MaxListBytes)
	if input.IsGzip(file.Raw) { // then err only says that the packed bytes are no text
		file, err = input.Unpack(file.Raw, name, adminapi.MaxListBytes)
	}
	if err != nil {
		return nil, err
	}
	all, warnings, err := listfile.Read(name, file, o)
	for _, warning := range warnings {
		printWrapped(c.Stderr, "warning: ", warning)
	}
	return all, err
}
