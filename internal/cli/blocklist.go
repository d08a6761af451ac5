package cli

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/rlserver/rlserver/internal/base/address"
	"github.com/rlserver/rlserver/internal/base/input"
	"github.com/rlserver/rlserver/internal/format/adminapi"
	"github.com/rlserver/rlserver/internal/format/recordfile"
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
func (c *call) loadBlocklist(path string, o listOptions) ([]string, error) {
	name, file, err := readArgumentUpTo(path, c.Stdin, adminapi.MaxListBytes)
	if input.IsGzip(file.Raw) {
		file, err = input.Unpack(file.Raw, name, adminapi.MaxListBytes)
	}
	if err != nil {
		return nil, err
	}
	all, warnings, err := readBlocklist(string(file.Text), o)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", name, err)
	}
	for _, warning := range warnings {
		printWrapped(c.Stderr, "warning: ", name+": "+warning)
	}
	var local, wide []string
	noVisitors := netip.MustParsePrefix("224.0.0.0/3") // multicast and reserved
	for _, text := range all {
		network, _ := address.ParseRange(text)
		switch first := network.Addr(); {
		case first.IsPrivate() || first.IsLoopback():
			local = append(local, text)
		case address.IsWide(network) && !noVisitors.Contains(first) && !o.allowWide: // 192.0.0.0/24 cut off
			wide = append(wide, text)
		}
	}
	risk := "block your own machines"
	if o.exempt {
		risk = "exempt all visitors behind a proxy that is not trusted"
	}
	c.warnOfEntries(name+" has private addresses, so it may "+risk, local)
	c.warnOfEntries(name+" blocks a large part of all addresses", wide)
	return all, nil
}

func (c *call) warnOfEntries(warning string, entries []string) {
	const named = 4
	if len(entries) > 0 {
		printWrapped(c.Stderr, "warning: ", warning+": "+strings.Join(entries[:min(len(entries), named)], ", "))
	}
}

// listOptions says how a blocklist or an allow list is read.
type listOptions struct {
	exempt    bool // it is an allow list
	allowWide bool
	selected  selection
}

// verb returns the subcommand that loads the list.
func (o listOptions) verb() string {
	if o.exempt {
		return "exempt"
	}
	return "block"
}

// blocklistReader is the state of reading a list.
type blocklistReader struct {
	listOptions

	networks map[netip.Prefix]bool // true for what is written as a single address
	problems recordfile.Problems
	warnings []string
	header   listHeader
	numbers  listNumbers
}

// readBlocklist returns the entries of a decoded file, sorted and without duplicates.
func readBlocklist(text string, o listOptions) (entries, warnings []string, err error) {
	r := blocklistReader{listOptions: o, networks: map[netip.Prefix]bool{}}
	switch {
	case isJSONDocument(text):
		err = r.readJSON(text)
	case len(o.selected) > 0:
		err = errors.New("--select needs a JSON document with arrays of ranges, and this is none")
	default:
		r.readLines(text)
	}
	warning, doubt := r.numbers.verdict()
	switch err := errors.Join(err, r.problems.Err(), doubt); {
	case err != nil:
		return nil, nil, err
	case len(r.networks) == 0: // as after a failed download, which must not lift the block
		return nil, nil, fmt.Errorf("it has no address; to remove a list, use rlserver un%s --list NAME", o.verb())
	case r.tooLong():
		return nil, nil, fmt.Errorf("it has more than the %d addresses and CIDR ranges that a list may have; "+
			"split the file", adminapi.MaxBlockList)
	case warning != "":
		r.warnings = append(r.warnings, warning)
	}
	for _, network := range slices.SortedFunc(maps.Keys(r.networks), netip.Prefix.Compare) {
		entry := address.FormatRange(network)
		if network.Addr().Is6() && !r.networks[network] {
			entry = network.String() // without /128, the server would block its /64
		}
		entries = append(entries, entry)
	}
	return entries, r.warnings, nil
}

func (r *blocklistReader) tooLong() bool { return len(r.networks) > adminapi.MaxBlockList }

// addEntry adds an address, a CIDR range or START-END. where is its place, for an error.
func (r *blocklistReader) addEntry(text, where string) error {
	if r.tooLong() { // one entry can be hundreds of ranges
		return nil
	}
	network, ok := address.ParseRange(text)
	networks := []netip.Prefix{network}
	start, end, dashed := strings.Cut(text, "-")
	if first, isAddress := bareAddress(start); dashed && isAddress {
		last, isAddress := bareAddress(end)
		if networks = address.Between(first, last); networks == nil || !isAddress {
			return fmt.Errorf("want a full address as the end, of the start's IP version and not below it, got %.100q", text)
		}
	} else if !ok {
		return fmt.Errorf("want an IP address or a CIDR range%s, got %.80q", where, text)
	}
	switch cutOff := address.CheckCutOff(text); {
	case networks[0].Bits() == 0:
		return fmt.Errorf("%s would %s every address", input.Visible(text), r.verb())
	case r.allowWide:
	case (dashed || r.exempt) && slices.ContainsFunc(networks, address.IsWide):
		return fmt.Errorf("%s is a large part of all addresses; if you mean that, add --allow-wide", input.Visible(text))
	case cutOff != nil:
		return fmt.Errorf("%w; if you mean that, add --allow-wide", cutOff)
	}
	for _, network := range networks {
		r.networks[network] = r.networks[network] || !dashed && !strings.Contains(text, "/")
	}
	return nil
}
