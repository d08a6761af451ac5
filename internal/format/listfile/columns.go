package listfile

import (
	"encoding/csv"
	"fmt"
	"net/netip"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"unicode"

	"github.com/rlserver/rlserver/internal/base/address"
	"github.com/rlserver/rlserver/internal/format/recordfile"
)

// This file judges what follows the address in a line of a blocklist. Ignoring the rest of a range would
// block less than the file means.
//
//   - A number in a column named prefix, mask or cidr is the prefix length.
//   - A number in a column named count, hits, reports, score or port, or in that of ipsum, is ignored.
//   - Another number that fits as a prefix length is refused. If more lines have counts, it only gets a warning.
//   - An address after "-" or "to", or in a column named end, ends a range. Without a header, so does a higher
//     address of the same /16 (IPv6: /64). The range counts as the CIDR ranges that cover it.
//   - A mask is refused.

// listHeader is what a header says about the columns after the address.
type listHeader struct {
	separator  rune     // ' ' for any white space
	names      []string // in lower case, with only their letters and digits
	hasColumns bool     // a row names several columns, even if none is known
}

var (
	lengthName = regexp.MustCompile(`^(ip(v[46])?|net|network|subnet|cidr)?(mask|prefix|cidr)(len|length|bits|size)?$`)
	startName  = regexp.MustCompile(`^(ip(v[46])?)?(range)?(start|starting|first|begin|from)(ip(v[46])?)?(addr|address)?$`)
	endName    = regexp.MustCompile(`^(ip(v[46])?)?(range)?(end|ending|last|stop|to)(ip(v[46])?)?(addr|address)?$`)
	countName  = regexp.MustCompile(`^(count|hits|reports|score|port|numberofblacklists)$`) // the last is ipsum's
	notInName  = regexp.MustCompile(`[^a-z0-9]`)
)

func columnName(cell string) string { return notInName.ReplaceAllString(strings.ToLower(cell), "") }

// read takes a line without an address as the header if it names a known column. Unless isRow, it is a comment.
func (h *listHeader) read(line string, isRow bool) {
	line = strings.TrimLeftFunc(strings.TrimLeft(line, "#/"), isListSeparator)
	if first, _ := firstCell(line); !isRow && !noAddress.MatchString(first) {
		return
	}
	next := listHeader{separator: ' '}
	if i := strings.IndexAny(line, "\t,;|"); i >= 0 {
		next.separator = rune(line[i])
	}
	known := false
	for i, cell := range next.split(line) {
		name := columnName(cell)
		next.names = append(next.names, name)
		known = known || i > 0 && (lengthName.MatchString(name) || endName.MatchString(name) || countName.MatchString(name))
	}
	next.hasColumns = isRow && next.separator != ' ' && itemAt(next.names, 1) != ""
	if known || next.hasColumns && next.hasRanges() {
		*h = next
	}
	if isRow {
		h.hasColumns = next.hasColumns
	}
}

// hasRanges is false for a header such as ip,last, whose second column may be a date.
func (h *listHeader) hasRanges() bool { return startName.MatchString(h.names[0]) }

func (h *listHeader) split(line string) []string {
	if h.separator == ' ' {
		return strings.Fields(line)
	}
	r := csv.NewReader(strings.NewReader(line))
	r.Comma = h.separator
	r.LazyQuotes = true
	cells, _ := r.Read() // it fails only for an empty line
	return cells
}

// rewrite returns a row as a line that needs no header: with a prefix length at its address, with a dash
// before the end of a range, and without counts. It fails if the prefix length is damaged, or is missing
// after an address that ends in 0.
func (h *listHeader) rewrite(line string) (string, error) {
	row := h.split(strings.TrimLeftFunc(line, isListSeparator))
	var cells []string
	for i := range max(len(row), len(h.names)) {
		cell, name := itemAt(row, i), itemAt(h.names, i)
		cell = strings.TrimFunc(withoutComment(cell), isListSeparator)
		length, isNumber := wholeNumber(strings.TrimPrefix(cell, "/"))
		_, isNetwork := address.ParseRange(cell)
		first, err := netip.ParseAddr(itemAt(cells, 0))
		isLength := err == nil && !isNetwork && lengthName.MatchString(name)
		isEnd := err == nil && endName.MatchString(name) && (name != "to" || h.hasRanges()) // "IPs to block"
		switch {
		case i == 0:
			cells = append(cells, cell)
		case isLength && isNumber:
			cells[0] += "/" + strconv.Itoa(length)
		case isLength && (cell != "" || lastByte(first) == 0):
			return "", fmt.Errorf("want a prefix length such as 24 in the column %s, got %.80q", name, cell)
		case isNumber && countName.MatchString(name):
		case isEnd && isNetwork, isEnd && h.hasRanges() && (cell != "" || lastByte(first) == 0):
			return cells[0] + "-" + cell, nil
		default:
			cells = append(cells, cell)
		}
	}
	if _, bare := bareAddress(cells[0]); bare && h.hasRanges() && !slices.ContainsFunc(h.names, endName.MatchString) {
		return "", fmt.Errorf("the header names %s as a start; want a column named end or prefix too", cells[0])
	}
	return strings.Join(cells, string(h.separator)), nil
}

// itemAt returns "" beyond the end of items.
func itemAt(items []string, i int) string {
	if i < len(items) {
		return items[i]
	}
	return ""
}

func isListSeparator(c rune) bool { return unicode.IsSpace(c) || strings.ContainsRune(`,;|"'`, c) }

// listWords splits text at separators and brackets, and removes the dashes and dots around each word.
func listWords(text string) []string {
	words := strings.FieldsFunc(text, func(c rune) bool { return isListSeparator(c) || strings.ContainsRune("()[]<>=", c) })
	for i, word := range words {
		words[i] = strings.Trim(word, "-–—~.…")
	}
	return words
}

// wholeNumber also reads 24.0, as a spreadsheet may write it.
func wholeNumber(word string) (int, bool) {
	if digits, decimals, found := strings.Cut(word, "."); found && strings.Trim(decimals, "0") == "" {
		word = digits
	}
	n, err := strconv.ParseUint(word, 10, 31)
	return int(n), err == nil
}

var (
	// joiningWord matches what can stand between the two ends of a range.
	joiningWord = regexp.MustCompile(`^(?i:[^\pL\pN]*|to|through|thru|until|till|and)$`)
	// maskWord matches /24, and a mask in decimal, as a wildcard, in hex or for IPv6.
	maskWord = regexp.MustCompile(`^(?i:/\d{0,3}|255(\.\d+){3}|0(\.\d+){2}\.\d*[13579]|0xff[\da-f]{6}|ffff:[\da-f:]+)$`)
	// labeledMask matches "netmask 255.255.255.0" and "prefixlen=24".
	labeledMask = regexp.MustCompile(`(?i)(mask|wildcard|prefix|cidr)[ _-]?(len|length|bits)?[\s:=]+(\d|ffff)`)
	// firstGroups matches 192.0. or 2001:db8: at the start of an address.
	firstGroups = regexp.MustCompile(`^(\w*[.:]){2}`)
	// dottedYear matches a date such as 31.10.2026.
	dottedYear = regexp.MustCompile(`^\d+\.\d+\.\d{4}`)
	// shortEnd matches the rest of "192.0.2.1 - 9".
	shortEnd = regexp.MustCompile(`^\s+(?i:[-–—~]|\.\.+|to|through|thru)\s*\d+(\.\d+){0,2}\s*$`)
)

// continuesNetwork reports whether the text after a network has a mask, the end of a range or, at its
// start, another address. bare says that the network is addr, without a prefix length.
func continuesNetwork(addr netip.Addr, bare bool, rest string) bool {
	atStart := true
	for _, word := range listWords(rest) {
		start, _, _ := strings.Cut(word, "-")
		other, isNetwork := address.ParseRange(start)
		switch {
		case atStart && bare && beginsAlike(addr, word):
			return true
		case isNetwork && atStart, isNetwork && bare && mayEndRange(addr, other.Addr()):
			return true
		case (atStart || bare) && maskWord.MatchString(word):
			return true
		}
		atStart = atStart && joiningWord.MatchString(word)
	}
	return bare && (labeledMask.MatchString(rest) || shortEnd.MatchString(rest))
}

// beginsAlike reports whether word may be the end of a range from addr, even a damaged one.
func beginsAlike(addr netip.Addr, word string) bool {
	groups := firstGroups.FindString(strings.ToLower(word))
	return groups != "" && strings.HasPrefix(addr.String(), groups) && !dottedYear.MatchString(word)
}

// mayEndRange reports whether last is more likely the end of a range from first than an unrelated address.
func mayEndRange(first, last netip.Addr) bool {
	near, _ := first.Prefix(first.BitLen() / 2) // cannot fail
	return first.Less(last) && (near.Contains(last) || lastByte(first) == 0 && lastByte(last) == 0xff)
}

func lastByte(addr netip.Addr) byte { return addr.As16()[15] }

// listNumbers decides from a whole file whether the numbers after its addresses are counts, as ipsum's
// are, or may be the sizes of ranges. One line cannot tell: among many counts, some fit by chance.
type listNumbers struct {
	fitting     recordfile.Problems // the lines whose address begins a range of that size
	fits        int                 // how many these are
	counts      int                 // the lines with no number that looks like a prefix length
	firstFit    string              // a warning about the first of fitting
	firstUnsure string              // a warning about the first line that neither fits nor counts
}

// add judges the numbers among the words that follow an address.
func (l *listNumbers) add(line int, addr netip.Addr, words []string) {
	const shortestUsual, fewestAddresses = 16, 64
	hasCount := false
	for _, word := range words {
		n, isNumber := wholeNumber(word)
		network, err := addr.Prefix(n)
		switch {
		case !isNumber || n == addr.BitLen():
		case err == nil && network.Addr() == addr:
			l.addFit(line, n, fmt.Errorf("%d after %s may be a prefix length; write %s, or %[2]s/%[4]d for one address",
				n, addr, network, addr.BitLen()))
			return
		case addr.Is4() && n > 0 && n%fewestAddresses == 0 && lastByte(addr)%fewestAddresses == 0:
			l.addFit(line, n, fmt.Errorf("%d after %s may be a number of addresses; write a CIDR range, "+
				"or %[2]s/32 for one address", n, addr))
			return
		case err != nil || n < shortestUsual:
			hasCount = true
		case l.firstUnsure == "":
			l.firstUnsure = numberWarning(line, n)
		}
	}
	if hasCount {
		l.counts++
	}
}

func (l *listNumbers) addFit(line, n int, err error) {
	l.fitting.Add(line, err)
	if l.fits++; l.fits == 1 {
		l.firstFit = numberWarning(line, n)
	}
}

func numberWarning(line, n int) string {
	return fmt.Sprintf("line %d: %d is not read as a prefix length, so only one address is listed; "+
		"a header such as ip,prefix or ip,count says what the column is", line, n)
}

// verdict fails for the lines that fit, unless more lines have counts. It warns if a doubt remains.
func (l *listNumbers) verdict() (warning string, _ error) {
	switch {
	case l.fits > 0 && l.fits >= l.counts:
		return "", fmt.Errorf("%w\nOr name the column in a header, such as ip,prefix or ip,count", l.fitting.Err())
	case l.fits > 0:
		return l.firstFit, nil
	case l.counts == 0:
		return l.firstUnsure, nil
	}
	return "", nil
}
