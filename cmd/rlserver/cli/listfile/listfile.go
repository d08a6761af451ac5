// Package listfile reads blocklists and allow lists in the forms in which they are published: lines, columns and JSON.
package listfile

import (
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strings"

	"github.com/rlserver/rlserver/cmd/rlserver/cli/recordfile"
	"github.com/rlserver/rlserver/internal/base/address"
	"github.com/rlserver/rlserver/internal/base/input"
	"github.com/rlserver/rlserver/ops/adminapi"
)

// Read returns the addresses and ranges in a file. They are sorted and have no duplicates. The warnings and the
// error begin with name.
func Read(name string, file input.File, o Options) (all, warnings []string, err error) {
	all, warnings, err = readBlocklist(string(file.Text), o)
	if err != nil {
		return nil, nil, fmt.Errorf("%s: %w", name, err)
	}
	for i, warning := range warnings {
		warnings[i] = name + ": " + warning
	}
	var local, wide []string
	noVisitors := netip.MustParsePrefix("224.0.0.0/3") // multicast and reserved
	for _, text := range all {
		network, _ := address.ParseRange(text)
		switch first := network.Addr(); {
		case first.IsPrivate() || first.IsLoopback():
			local = append(local, text)
		case address.IsWide(network) && !noVisitors.Contains(first) && !o.AllowWide: // 192.0.0.0/24 cut off
			wide = append(wide, text)
		}
	}
	risk := "block your own machines"
	if o.Exempt {
		risk = "exempt all visitors behind a proxy that is not trusted"
	}
	warn := func(warning string, entries []string) {
		const named = 4
		if len(entries) > 0 {
			warnings = append(warnings, warning+": "+strings.Join(entries[:min(len(entries), named)], ", "))
		}
	}
	warn(name+" has private addresses, so it may "+risk, local)
	warn(name+" blocks a large part of all addresses", wide)
	return all, warnings, nil
}

// Options says how a blocklist or an allow list is read.
type Options struct {
	Exempt    bool // it is an allow list
	AllowWide bool
	Selected  input.Selection
}

// Verb returns the subcommand that loads the list.
func (o Options) Verb() string {
	if o.Exempt {
		return "exempt"
	}
	return "block"
}

// blocklistReader is the state of reading a list.
type blocklistReader struct {
	Options

	networks map[netip.Prefix]bool // true for what is written as a single address
	problems recordfile.Problems
	warnings []string
	header   listHeader
	numbers  listNumbers

	selected input.Selection // the values of --select that a chosen entry has
	lastEnd  netip.Addr      // of the latest range in two columns without a header
}

// readBlocklist returns the entries of a decoded file, sorted and without duplicates.
func readBlocklist(text string, o Options) (entries, warnings []string, err error) {
	r := blocklistReader{
		Options: o, networks: map[netip.Prefix]bool{}, numbers: listNumbers{}, selected: input.Selection{},
	}
	if jsonStart.MatchString(text) {
		err = r.readJSON(text)
	} else {
		err = r.readLines(text)
	}
	switch err := errors.Join(r.problems.Err(), err, r.numbers.verdict()); {
	case err != nil:
		return nil, nil, err
	case len(r.networks) == 0: // as after a failed download, which must not lift the block
		return nil, nil, fmt.Errorf("it has no address; to remove a list, use rlserver un%s --list NAME", o.Verb())
	case r.tooLong():
		return nil, nil, fmt.Errorf("it has more than the %d addresses and CIDR ranges that a list may have; "+
			"split the file", adminapi.MaxBlockList)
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
		return fmt.Errorf("%s would %s every address", input.Visible(text), r.Verb())
	case r.AllowWide:
	case (dashed || r.Exempt) && slices.ContainsFunc(networks, address.IsWide):
		return fmt.Errorf("%s is a large part of all addresses; if you mean that, add --allow-wide", input.Visible(text))
	case cutOff != nil:
		return fmt.Errorf("%w; if you mean that, add --allow-wide", cutOff)
	}
	for _, network := range networks {
		r.networks[network] = r.networks[network] || !dashed && !strings.Contains(text, "/")
	}
	return nil
}
