package listfile

import (
	"encoding/csv"
	"fmt"
	"maps"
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
//   - A number in a column named count, hits, reports, score or port, or in that of ipsum, is ignored. So is a
//     column named reason, comment, note or description.
//   - Another number that may be the size of a range is refused; see listNumbers.
//   - An address after "-" or "to", or in a column named end, ends a range. Without a header, so does a higher
//     address that mayEndRange accepts, and any higher one if the row continues a sorted list of such ranges.
//   - A mask is refused, and so is any other address, unless it is a range around the first.

const separators = "\t,;|" // of columns, besides spaces

// listHeader is what a header says about the columns after the address.
type listHeader struct {
	separator  rune     // ' ' for any white space
	names      []string // in lower case, with only their letters and digits
	fields     []string // the names as written, also empty ones at the start
	hasColumns bool     // a row names several columns, even if none is known
}

var (
	lengthName = regexp.MustCompile(`^(ip(v[46])?|net|network|subnet|cidr)?(mask|prefix|cidr)(len|length|bits|size)?$`)
	startName  = regexp.MustCompile(`^(ip(v[46])?)?(range)?(start|starting|first|begin|from)(ip(v[46])?)?(addr|address)?$`)
	endName    = regexp.MustCompile(`^(ip(v[46])?)?(range)?(end|ending|last|stop|to)(ip(v[46])?)?(addr|address)?$`)
	// ignoredName matches the columns of counts and remarks. The last is ipsum's.
	ignoredName = regexp.MustCompile(`^(count|hits|reports|score|port|` +
		`(reason|comment|note|description)s?|numberofblacklists)$`)
	// sizeName matches the columns whose numbers may be prefix lengths, or something else.
	sizeName = regexp.MustCompile(`^((sub)?net(work)?)?(bits|len|length|size|slash)?$`)
)

func columnName(cell string) string {
	return strings.Map(func(c rune) rune {
		if unicode.IsLetter(c) || unicode.IsDigit(c) {
			return unicode.ToLower(c)
		}
		return -1
	}, cell)
}

// read takes a line without an address as the header if it has columns, or names a known one. Unless isRow, it is
// a comment.
func (h *listHeader) read(whole string, isRow bool) {
	whole = strings.TrimLeft(whole, "#/ ")
	line := strings.TrimLeftFunc(whole, isListSeparator)
	if first, _ := firstCell(line); !isRow && !noAddress.MatchString(first) {
		return
	}
	next := listHeader{separator: separatorOf(line)}
	for _, cell := range split(whole, next.separator) {
		next.fields = append(next.fields, strings.TrimSpace(cell))
	}
	known := false
	for i, cell := range split(line, next.separator) {
		name := columnName(cell)
		next.names = append(next.names, name)
		for _, pattern := range []*regexp.Regexp{lengthName, endName, ignoredName, actionName} {
			known = known || i > 0 && pattern.MatchString(name)
		}
	}
	next.hasColumns = isRow && next.separator != ' ' && itemAt(next.names, 1) != ""
	if known || next.hasColumns {
		*h = next
	}
	if isRow {
		h.hasColumns = next.hasColumns
	}
}

// hasRanges is false for a header such as ip,last, whose second column may be a date.
func (h *listHeader) hasRanges() bool { return startName.MatchString(h.names[0]) }

func separatorOf(line string) rune {
	if i := strings.IndexAny(line, separators); i >= 0 {
		return rune(line[i])
	}
	return ' '
}

// cells returns the name of the column with a row's address, and the cells after that.
func (h *listHeader) cells(line string) (column string, after []label) {
	line = withoutComment(line)
	separator := h.separator
	if h.names == nil || !strings.ContainsRune(line, separator) {
		separator = separatorOf(line)
	}
	found := false
	for i, cell := range split(line, separator) {
		field := itemAt(h.fields, min(i, max(len(h.fields)-1, 0))) // the last may have spaces
		switch cell = strings.TrimFunc(cell, isListSeparator); {
		case found:
			after = append(after, label{field: columnName(field), value: cell})
		case cell != "":
			found, column = true, field
		}
	}
	return column, after
}

func split(line string, separator rune) []string {
	switch {
	case separator == ' ':
		return strings.Fields(line)
	case !strings.Contains(line, `"`): // saves a reader's buffer
		return strings.Split(line, string(separator))
	}
	r := csv.NewReader(strings.NewReader(line))
	r.Comma = separator
	r.LazyQuotes = true
	cells, _ := r.Read() // it fails only for an empty line
	return cells
}

// rewrite returns a row as a line that needs no header: with a prefix length at its address, with a dash
// before the end of a range, and without counts. It fails if the prefix length is damaged, or is missing
// after an address that ends in 0.
func (h *listHeader) rewrite(line string) (string, error) {
	row := split(strings.TrimLeftFunc(line, isListSeparator), h.separator)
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
		case ignoredName.MatchString(name), lengthName.MatchString(name) && strings.Contains(cells[0], "-"):
		case isEnd && isNetwork, isEnd && h.hasRanges() && (cell != "" || lastByte(first) == 0):
			cells[0] += "-" + cell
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

// continuesNetwork reports whether the text after a network has a mask, the end of a range or another
// address. bare says that the network is addr, without a prefix length.
func continuesNetwork(addr netip.Addr, bare bool, rest string) bool {
	atStart := true
	for _, word := range listWords(rest) {
		start, _, _ := strings.Cut(word, "-")
		other, isNetwork := address.ParseRange(start)
		isAround := other.Contains(addr) && (other.Addr() != addr || other.IsSingleIP())
		switch {
		case atStart && bare && beginsAlike(addr, word):
			return true
		case isNetwork && (atStart || !isAround):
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

const roundSize = 64 // addresses; few ranges are smaller

// mayEndRange reports whether last, which is not below first, is more likely the end of a range than an unrelated address.
func mayEndRange(first, last netip.Addr) bool {
	near, _ := first.Prefix(first.BitLen() / 2) // cannot fail
	isRound := lastByte(first)%roundSize == 0 && lastByte(last)%roundSize == roundSize-1
	return near.Contains(last) || isRound
}

func lastByte(addr netip.Addr) byte { return addr.As16()[15] }

// listNumbers decides for each column of a file whether its numbers may be the sizes of ranges. One line cannot
// tell: among many counts, some fit by chance. A number that fits and has no telling name is refused at once.
type listNumbers map[string]*numberColumn

type numberColumn struct {
	doubts recordfile.Problems
	counts int // the numbers without a doubt
}

// add judges the numbers among the cells beside an address.
func (l listNumbers) add(line int, addr netip.Addr, cells []label) error {
	const shortestUsual = 16
	for _, cell := range cells {
		name := columnName(cell.field)
		n, isNumber := wholeNumber(strings.Trim(cell.value, "/()[]"))
		if !isNumber || n == addr.BitLen() || ignoredName.MatchString(name) {
			continue
		}
		if l[name] == nil {
			l[name] = &numberColumn{}
		}
		network, err := addr.Prefix(n)
		isLength := err == nil && network.Addr() == addr
		isSize := addr.Is4() && n > 0 && n%roundSize == 0 && lastByte(addr)%roundSize == 0
		isUsual := err == nil && n >= shortestUsual
		switch fits, unnamed := isLength || isSize, sizeName.MatchString(name); {
		case fits && unnamed:
			return numberError(n, addr)
		case fits, isUsual && unnamed:
			l[name].doubts.Add(line, numberError(n, addr))
		default:
			l[name].counts++
		}
	}
	return nil
}

func numberError(n int, addr netip.Addr) error {
	meaning := "a number of addresses; write a CIDR range"
	if network, err := addr.Prefix(n); err == nil {
		meaning = "a prefix length; write " + network.String()
	}
	return fmt.Errorf("%d after %s may be %s, or %[2]s/%[4]d for one address, or name the column prefix or count",
		n, addr, meaning, addr.BitLen())
}

// verdict fails for a column that has more doubts than counts.
func (l listNumbers) verdict() error {
	for _, name := range slices.Sorted(maps.Keys(l)) {
		if column := l[name]; column.doubts.Len() > column.counts {
			return column.doubts.Err()
		}
	}
	return nil
}
