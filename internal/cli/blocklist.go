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
	case from == "-" || descriptorPath.MatchString(from): // all piped lists would replace each other
		return "", errors.New("a list from a pipe needs --name NAME, by which a newer copy replaces it")
	}
	base := filepath.Base(from)
	return notInListName.ReplaceAllString(cmp.Or(fileSuffix.ReplaceAllString(base, ""), base), "-"), nil
}

// loadBlocklist returns the addresses and ranges in the file at path, or in standard input for -.
func (c *call) loadBlocklist(path string, allowWide bool) ([]string, error) {
	name, file, err := readArgument(path, c.Stdin)
	if err != nil {
		return nil, err
	}
	networks, warning, err := readBlocklist(string(file.Text), allowWide)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", name, err)
	}
	if warning != "" {
		printWrapped(c.Stderr, "warning: ", name+": "+warning)
	}
	var all, local, wide []string
	noVisitors := netip.MustParsePrefix("224.0.0.0/3") // multicast and reserved
	for _, network := range networks {
		text := network.String()
		if network.IsSingleIP() {
			text = network.Addr().String()
		}
		all = append(all, text)
		switch first := network.Addr(); {
		case first.IsPrivate() || first.IsLoopback():
			local = append(local, text)
		case address.IsWide(network) && !noVisitors.Contains(first) && !allowWide: // 192.0.0.0/24 cut off
			wide = append(wide, text)
		}
	}
	c.warnOfEntries(name+" has private addresses, so it may block your own machines", local)
	c.warnOfEntries(name+" blocks a large part of all addresses", wide)
	return all, nil
}

func (c *call) warnOfEntries(warning string, entries []string) {
	const named = 4
	if len(entries) > 0 {
		printWrapped(c.Stderr, "warning: ", warning+": "+strings.Join(entries[:min(len(entries), named)], ", "))
	}
}

// blocklistReader is the state of reading the lines of a blocklist.
type blocklistReader struct {
	allowWide bool // a range may look cut off
	header    listHeader
	numbers   listNumbers
}

// readBlocklist returns the networks of a decoded file, sorted and without duplicates.
func readBlocklist(text string, allowWide bool) (networks []netip.Prefix, warning string, err error) {
	r := blocklistReader{allowWide: allowWide}
	var problems recordfile.Problems
	for i, line := range strings.Split(text, "\n") {
		network, err := r.readLine(i+1, line)
		switch {
		case err != nil:
			problems.Add(i+1, err)
		case network.IsValid():
			networks = append(networks, network)
		}
	}
	slices.SortFunc(networks, netip.Prefix.Compare)
	networks = slices.Compact(networks)
	warning, doubt := r.numbers.verdict()
	switch err := errors.Join(problems.Err(), doubt); {
	case err != nil:
		return nil, "", err
	case len(networks) == 0: // as after a failed download, which must not lift the block
		return nil, "", errors.New("it has no address; to remove a list, use rlserver unblock --list NAME")
	case len(networks) > adminapi.MaxBlockList:
		return nil, "", fmt.Errorf("it has %d addresses and ranges, and a list may have %d; split the file",
			len(networks), adminapi.MaxBlockList)
	}
	return networks, warning, nil
}

var (
	descriptorPath = regexp.MustCompile(`^/(dev|dev/fd|proc/[^/]+/fd)/[^/]+$`)
	lineComment    = regexp.MustCompile(`(#|(^|\s);|^\s*//).*`)
	// spacedCell matches a semicolon that starts no comment, because only a number or an address follows it.
	spacedCell = regexp.MustCompile(`(\S)\s+;(\s*(/?[\d.]+|[[:xdigit:]]*:[[:xdigit:]:]+)\s*(;|$))`)
	// noAddress matches the first word of a table's header, and of Tor's lines without an address.
	noAddress = regexp.MustCompile(`^(?i:sep=|ExitNode|Published|LastStatus|(src|source|client|remote)?[_-]?` +
		`(ip|ipv4|ipv6)?[_-]?(addr|address|cidr|net|network|prefix|range|subnet)?(s|es)?)$`)
)

// firstCell splits a line without its comment into the first cell and the text after it.
func firstCell(line string) (cell, rest string) {
	if strings.Contains(line, ";") {
		line = spacedCell.ReplaceAllString(line, "$1;$2")
	}
	line = strings.TrimLeftFunc(lineComment.ReplaceAllString(line, ""), isListSeparator)
	end := strings.IndexFunc(line+" ", isListSeparator)
	return line[:end], line[end:]
}

// readLine returns the network in a line, or the zero value for a line that needs none.
func (r *blocklistReader) readLine(number int, line string) (netip.Prefix, error) {
	line = strings.TrimSpace(line)
	if strings.HasPrefix(line, "{") {
		return r.readSpamhausJSON(line)
	}
	cell, rest := firstCell(line)
	switch {
	case noAddress.MatchString(cell):
		r.header.read(line)
		return netip.Prefix{}, nil
	case cell == "ExitAddress" && rest != "":
		cell, rest = firstCell(rest)
	case r.header.names != nil:
		plain, err := r.header.rewrite(line)
		if err != nil {
			return netip.Prefix{}, err
		}
		cell, rest = firstCell(plain)
	}
	if withPort, err := netip.ParseAddrPort(cell); err == nil { // as in lists of open proxies
		cell = withPort.Addr().String()
		if withPort.Addr().Is4() {
			rest = fmt.Sprint(",", withPort.Port(), rest) // it may be a prefix length too
		}
	}
	network, err := r.readNetwork(cell)
	if err != nil || rest == "" {
		return network, err
	}
	bare := !strings.Contains(cell, "/")
	if continuesNetwork(network, bare, rest) {
		return network, fmt.Errorf("want one address or CIDR range in a line, such as 192.0.2.0/24, got %.80q", line)
	}
	if bare {
		r.numbers.add(number, network.Addr(), listWords(rest))
	}
	return network, nil
}

// readSpamhausJSON reads a line such as {"cidr":"192.0.2.0/24","sblid":"SBL1"}.
func (r *blocklistReader) readSpamhausJSON(line string) (netip.Prefix, error) {
	var entry struct{ CIDR, Type string }
	switch err := json.Unmarshal([]byte(line), &entry); {
	case err == nil && entry.CIDR != "":
		return r.readNetwork(entry.CIDR)
	case err == nil && entry.Type == "metadata":
		return netip.Prefix{}, nil
	}
	return netip.Prefix{}, fmt.Errorf(`want JSON like {"cidr": "192.0.2.0/24"}, got %.80q`, line)
}

func (r *blocklistReader) readNetwork(text string) (netip.Prefix, error) {
	network, ok := address.ParseRange(text)
	switch cutOff := address.CheckCutOff(text); {
	case !ok:
		return network, fmt.Errorf("want an IP address or a CIDR range in the first column, got %.80q", text)
	case network.Bits() == 0:
		return network, fmt.Errorf("%s would block every address", text)
	case cutOff != nil && !r.allowWide:
		return network, fmt.Errorf("%w; if you mean that, add --allow-wide", cutOff)
	}
	return network, nil
}
