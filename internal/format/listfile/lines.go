package listfile

import (
	"cmp"
	"fmt"
	"net/netip"
	"regexp"
	"slices"
	"strings"

	"github.com/rlserver/rlserver/internal/base/address"
	"github.com/rlserver/rlserver/internal/base/input"
)

// This file reads a list that has one entry in each line.

var (
	lineComment = regexp.MustCompile(`(#|(^|\s);|^\s*//).*`)
	// spacedCell matches a semicolon that starts no comment, because only a number or an address follows it.
	spacedCell = regexp.MustCompile(`(\S)\s+;(\s*(/?[\d.]+|[[:xdigit:]]*:[[:xdigit:]:]+)(/\d+)?\s*(;|$))`)
	// noAddress matches the first word of a table's header, and of Tor's lines without an address.
	noAddress = regexp.MustCompile(`^(?i:sep=|ExitNode|Published|LastStatus|(src|source|client|remote)?[_-]?` +
		`(ip|ipv4|ipv6)?[_-]?(addr|address|cidr|net|network|prefix|range|subnet)?(s|es)?)$`)
	// likeAddress also matches an address with a mistake, but neither a date nor a time.
	likeAddress = regexp.MustCompile(`\d\.\w+\.\w+[./][\w*]|::|[[:xdigit:]]{4}:[[:xdigit:]]+:|^\d+([.,][\d*]{1,3})+(/|$)`)
	// likeClient matches the name of a client or a host, which someone may expect the list to block.
	likeClient = regexp.MustCompile(`^[a-z\d.@-]+$`)
	// dashedRange matches the two ends of a range with a mark between them, and the rest of the line.
	dashedRange = regexp.MustCompile(`^([[:xdigit:].:]+)(?:\s*[-–—]\s*|\s+(?i:to)\s+)([[:xdigit:].:]+)($|[\s,;|"'].*)`)
)

func withoutComment(line string) string {
	if !strings.ContainsAny(line, "#;") && !strings.Contains(line, "//") { // saves the time of the pattern
		return line
	}
	return lineComment.ReplaceAllString(spacedCell.ReplaceAllString(line, "$1;$2"), "")
}

// firstCell splits a line without its comment into the first cell and the text after it.
func firstCell(line string) (cell, rest string) {
	line = strings.TrimLeftFunc(withoutComment(line), isListSeparator)
	end := strings.IndexFunc(line+" ", isListSeparator)
	return line[:end], line[end:]
}

// The bounds of a list of lines.
const (
	maxLines    = 5_000_000
	maxLine     = 64 << 10 // bytes
	maxBadLines = 1000     // after which the rest is not read
)

func (r *blocklistReader) readLines(text string) error {
	if strings.Count(text, "\n") > maxLines {
		return fmt.Errorf("a list may have %d lines; split the file", maxLines)
	}
	lines := strings.Split(text, "\n")
	if i := slices.IndexFunc(lines, func(line string) bool { return len(line) > maxLine }); i >= 0 {
		return fmt.Errorf("line %d: a line may have %d KiB; want one address or range in each", i+1, maxLine>>10)
	}
	wanted := r.Selected
	r.Selected, r.selected = input.Selection{}, input.Selection{}
	for field, values := range wanted {
		r.Selected[columnName(field)] = append(r.Selected[columnName(field)], values...)
	}
	firstEntry := slices.IndexFunc(lines[:min(len(lines), maxBadLines)], func(line string) bool {
		return likeAddress.MatchString(withoutComment(line))
	})
	for i, line := range lines {
		const mostTitles = 5
		line = strings.TrimSpace(line)
		isTitle := i < firstEntry-1 || i < firstEntry && !likeClient.MatchString(line)
		switch err := r.readLine(i+1, line); {
		case err == nil:
		case isTitle && len(r.warnings) < mostTitles:
			if strings.ContainsAny(line, separators) { // a header whose first column has an unusual name
				r.header.read(line, true)
			}
			r.warnings = append(r.warnings, fmt.Sprintf("line %d is skipped as a title: %.80q", i+1, line))
		case r.problems.Len() == maxBadLines:
			return fmt.Errorf("the rest, from line %d on, was not read", i+1)
		default:
			r.problems.Add(i+1, err)
		}
	}
	if lacked := parts(r.selected).lacks(r.Selected); lacked != "" {
		return fmt.Errorf("no line has %s and matches every --select; FIELD=VALUE needs a header with that name", lacked)
	}
	return nil
}

// chooses reports whether --select wants a line with these cells. A value without a field may be in any cell.
func (r *blocklistReader) chooses(cells []label) bool {
	valuesOf := func(field string) (values []string) {
		for _, cell := range cells {
			if field == "" || cell.field == field {
				values = append(values, cell.value)
			}
		}
		return values
	}
	if !r.Selected.Matches(valuesOf) {
		return false
	}
	for field := range r.Selected {
		for _, value := range valuesOf(field) {
			if r.Selected.Has(field, value) && !r.selected.Has(field, value) {
				r.selected[field] = append(r.selected[field], value)
			}
		}
	}
	return true
}

func (r *blocklistReader) readLine(number int, line string) error {
	_, alone := address.ParseRange(line)
	switch {
	case line == "":
		return nil
	case alone && r.header.names == nil && len(r.Selected) == 0: // saves the time of the patterns
		return r.addEntry(line, "")
	}
	cell, rest := firstCell(line)
	namesStart := startName.MatchString(columnName(cell)) && !likeAddress.MatchString(line)
	if namesStart || noAddress.MatchString(cell) {
		r.header.read(line, cell != "")
		return nil
	}
	column, cells := r.header.cells(line)
	isEntry := strings.ContainsAny(cell, ".:") // and no title
	if isEntry && !r.chooses(append(cells, label{value: column})) {
		return nil
	}
	switch {
	case cell == "ExitAddress" && rest != "":
		cell, rest = firstCell(rest)
	case r.header.names != nil:
		plain, err := r.header.rewrite(line)
		if err != nil {
			return err
		}
		cell, rest = firstCell(plain)
	}
	cell, rest = r.joinRange(cell, rest)
	if withPort, err := netip.ParseAddrPort(cell); err == nil { // as in lists of open proxies
		cell = withPort.Addr().String()
		if withPort.Addr().Is4() {
			// It may be a prefix length too.
			cells = append(cells, label{field: "aftercolon", value: fmt.Sprint(withPort.Port())})
		}
	}
	cell = address.Plain(cell)
	err := cmp.Or(r.addEntry(cell, " in the first column"), r.checkKey(column), r.checkCells(cells))
	if err != nil {
		return err
	}
	addr, bare := bareAddress(cell)
	if rest != "" && continuesNetwork(addr, bare, rest) {
		return fmt.Errorf("want one address or CIDR range in a line, such as 192.0.2.0/24, or a start and an end "+
			"with a dash or below the header start,end; give any other address a line of its own; got %.80q", line)
	}
	if bare {
		return r.numbers.add(number, addr, cells)
	}
	return nil
}

// joinRange moves the end of a range into the first cell. Two columns may also be a source and its target, so
// they must look like a range or follow one, and have no header that says otherwise.
func (r *blocklistReader) joinRange(cell, rest string) (_, _ string) {
	if rest == "" && !strings.ContainsAny(cell, "–—") {
		return cell, rest
	}
	if match := dashedRange.FindStringSubmatch(cell + rest); match != nil && likeAddress.MatchString(match[2]) {
		return match[1] + "-" + match[2], match[3]
	}
	next, after := firstCell(rest)
	first, ok1 := bareAddress(cell)
	last, ok2 := bareAddress(next)
	isPair := ok1 && ok2 && first.Is4() == last.Is4() && !last.Less(first)
	follows := r.lastEnd.IsValid() && r.lastEnd.Less(first)
	if isPair && !r.header.hasColumns && (follows || mayEndRange(first, last)) {
		r.lastEnd = last
		return cell + "-" + next, after
	}
	return cell, rest
}

// bareAddress reads an address without a prefix length.
func bareAddress(text string) (netip.Addr, bool) {
	network, ok := address.ParseRange(strings.TrimSpace(text))
	return network.Addr(), ok && !strings.Contains(text, "/")
}
