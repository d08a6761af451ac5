package cli

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"net/netip"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"unicode"

	"github.com/rlserver/rlserver/internal/address"
	"github.com/rlserver/rlserver/internal/adminapi"
	"github.com/rlserver/rlserver/internal/recordfile"
)

// fileSuffix matches an extension, with what a browser or wget adds to the name of a second download.
var fileSuffix = regexp.MustCompile(`( ?\(\d+\))?(\.[a-zA-Z]+)?(\.\d)?$`)

var notInListName = regexp.MustCompile(`[^\pL\pN_.-]+`)

// listName returns the name of the blocklist for the flags --from and --name, or "" without them.
func listName(from, name string) (string, error) {
	switch {
	case from == "" && name != "":
		return "", errors.New("--name needs --from FILE")
	case from == "" || name != "":
		return name, nil
	case from == "-" || strings.HasPrefix(from, "/dev/"): // all piped lists would replace each other
		return "", errors.New("a list from a pipe needs --name NAME, by which a newer copy replaces it")
	}
	base := filepath.Base(from)
	return notInListName.ReplaceAllString(cmp.Or(fileSuffix.ReplaceAllString(base, ""), base), "-"), nil
}

// loadBlocklist returns the addresses and ranges in the file at path, or in standard input for -.
func (c *remote) loadBlocklist(path string) ([]string, error) {
	name, file, err := readArgument(path, c.Stdin)
	if err != nil {
		return nil, err
	}
	networks, err := readBlocklist(string(file.Text))
	if err != nil {
		return nil, fmt.Errorf("%s: %w", name, err)
	}
	var all, local []string
	for _, network := range networks {
		text := network.String()
		if network.IsSingleIP() {
			text = network.Addr().String()
		}
		all = append(all, text)
		if network.Addr().IsPrivate() || network.Addr().IsLoopback() {
			local = append(local, text)
		}
	}
	if len(local) > 0 {
		const named = 4
		printWrapped(c.Stderr, "warning: ", name+" has private addresses, so it may block your own machines: "+
			strings.Join(local[:min(len(local), named)], ", "))
	}
	return all, nil
}

// readBlocklist returns the networks of a decoded file, sorted and without duplicates.
func readBlocklist(text string) ([]netip.Prefix, error) {
	var networks []netip.Prefix
	var problems recordfile.Problems
	for i, line := range strings.Split(text, "\n") {
		network, err := readBlocklistLine(line)
		switch {
		case err != nil:
			problems.Add(i+1, err)
		case network.IsValid():
			networks = append(networks, network)
		}
	}
	slices.SortFunc(networks, netip.Prefix.Compare)
	networks = slices.Compact(networks)
	switch err := problems.Err(); {
	case err != nil:
		return nil, err
	case len(networks) == 0: // as after a failed download, which must not lift the block
		return nil, errors.New("it has no address; to remove a list, use rlserver unblock --list NAME")
	case len(networks) > adminapi.MaxBlockList:
		return nil, fmt.Errorf("it has %d addresses and ranges, and a list may have %d; split the file",
			len(networks), adminapi.MaxBlockList)
	}
	return networks, nil
}

var (
	lineComment  = regexp.MustCompile(`(#|(^|\s);|^\s*//).*`)
	prefixLength = regexp.MustCompile(`^/\d*$`)
	// noAddress matches the first word of a table's header, and of Tor's lines without an address.
	noAddress = regexp.MustCompile(`^(?i:sep=|ExitNode|Published|LastStatus|(src|source|client|remote)?[_-]?` +
		`(ip|ipv4|ipv6)?[_-]?(addr|address|cidr|net|network|prefix|range|subnet)?(s|es)?)$`)
)

// readBlocklistLine returns the network in a line, or the zero value for a line that needs none.
func readBlocklistLine(line string) (netip.Prefix, error) {
	line = strings.TrimSpace(line)
	if strings.HasPrefix(line, "{") {
		return readSpamhausJSON(line)
	}
	cells := strings.FieldsFunc(lineComment.ReplaceAllString(line, ""), func(c rune) bool {
		return unicode.IsSpace(c) || strings.ContainsRune(`,;|"'`, c)
	})
	if len(cells) == 0 || noAddress.MatchString(cells[0]) {
		return netip.Prefix{}, nil
	}
	if cells[0] == "ExitAddress" && len(cells) > 1 {
		cells = cells[1:]
	}
	if len(cells) > 1 && continuesNetwork(cells[1:]) {
		return netip.Prefix{}, fmt.Errorf("want one address or CIDR range in a line, got %.80q", line)
	}
	return readNetwork(cells[0])
}

// continuesNetwork reports whether the cells after an address begin with the end of a range, a mask or
// another address. Ignoring them would block less than the file means.
func continuesNetwork(rest []string) bool {
	next := strings.TrimLeft(rest[0], "-–")
	if next == "" && len(rest) > 1 {
		next = rest[1]
	}
	_, isNetwork := address.ParseRange(next)
	return isNetwork || prefixLength.MatchString(next)
}

// readSpamhausJSON reads a line such as {"cidr":"192.0.2.0/24","sblid":"SBL1"}.
func readSpamhausJSON(line string) (netip.Prefix, error) {
	var entry struct{ CIDR, Type string }
	switch err := json.Unmarshal([]byte(line), &entry); {
	case err == nil && entry.CIDR != "":
		return readNetwork(entry.CIDR)
	case err == nil && entry.Type == "metadata":
		return netip.Prefix{}, nil
	}
	return netip.Prefix{}, fmt.Errorf(`want JSON like {"cidr": "192.0.2.0/24"}, got %.80q`, line)
}

func readNetwork(text string) (netip.Prefix, error) {
	if withPort, err := netip.ParseAddrPort(text); err == nil { // as in lists of open proxies
		text = withPort.Addr().String()
	}
	network, ok := address.ParseRange(text)
	switch {
	case !ok:
		return network, fmt.Errorf("want an IP address or a CIDR range in the first column, got %.80q", text)
	case network.Bits() == 0:
		return network, fmt.Errorf("%s would block every address", text)
	}
	return network, nil
}
