package listfile

import (
	"encoding/json"
	"fmt"
	"net/netip"
	"regexp"
	"slices"
	"strings"

	"github.com/rlserver/rlserver/internal/base/address"
)

// This file reads a list that has one entry in each line.

var (
	lineComment = regexp.MustCompile(`(#|(^|\s);|^\s*//).*`)
	// spacedCell matches a semicolon that starts no comment, because only a number or an address follows it.
	spacedCell = regexp.MustCompile(`(\S)\s+;(\s*(/?[\d.]+|[[:xdigit:]]*:[[:xdigit:]:]+)\s*(;|$))`)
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
	return lineComment.ReplaceAllString(line, "")
}

// firstCell splits a line without its comment into the first cell and the text after it.
func firstCell(line string) (cell, rest string) {
	if strings.Contains(line, ";") {
		line = spacedCell.ReplaceAllString(line, "$1;$2")
	}
	line = strings.TrimLeftFunc(withoutComment(line), isListSeparator)
	end := strings.IndexFunc(line+" ", isListSeparator)
	return line[:end], line[end:]
}

const mostLines = 16 << 20 // even an empty line takes memory

func (r *blocklistReader) readLines(text string) {
	if strings.Count(text, "\n") > mostLines {
		r.problems.Add(mostLines, fmt.Errorf("a list may have %d lines; split the file", mostLines))
		return
	}
	lines := strings.Split(text, "\n")
	firstEntry := slices.IndexFunc(lines, func(line string) bool {
		return likeAddress.MatchString(withoutComment(line))
	})
	for i, line := range lines {
		const mostTitles = 5
		line = strings.TrimSpace(line)
		isTitle := i < firstEntry-1 || i < firstEntry && !likeClient.MatchString(line)
		switch err := r.readLine(i+1, line); {
		case err == nil:
		case isTitle && len(r.warnings) < mostTitles:
			if strings.ContainsAny(line, "\t,;|") { // a header whose first column has an unusual name
				r.header.read(line, true)
			}
			r.warnings = append(r.warnings, fmt.Sprintf("line %d is skipped as a title: %.80q", i+1, line))
		default:
			r.problems.Add(i+1, err)
		}
	}
}

func (r *blocklistReader) readLine(number int, line string) error {
	if strings.HasPrefix(line, "{") {
		cidr, err := readSpamhausJSON(line)
		if cidr == "" {
			return err
		}
		return r.addEntry(cidr, "")
	}
	if _, alone := address.ParseRange(line); alone && r.header.names == nil { // saves the time of the patterns
		return r.addEntry(line, "")
	}
	cell, rest := firstCell(line)
	switch {
	case noAddress.MatchString(cell), !likeAddress.MatchString(line) && startName.MatchString(columnName(cell)):
		r.header.read(line, cell != "")
		return nil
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
			rest = fmt.Sprint(",", withPort.Port(), rest) // it may be a prefix length too
		}
	}
	if err := r.addEntry(cell, " in the first column"); err != nil || rest == "" {
		return err
	}
	addr, bare := bareAddress(cell)
	if continuesNetwork(addr, bare, rest) {
		return fmt.Errorf("want one address or CIDR range in a line, such as 192.0.2.0/24, or a start and an end "+
			"with a dash or below the header start,end; got %.80q", line)
	}
	if bare {
		r.numbers.add(number, addr, listWords(rest))
	}
	return nil
}

// joinRange moves the end of a range into the first cell. Two columns may also be a source and its target, so
// they must look like a range, and have no header that says otherwise.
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
	if ok1 && ok2 && !r.header.hasColumns && (first == last || mayEndRange(first, last)) {
		return cell + "-" + next, after
	}
	return cell, rest
}

// bareAddress reads an address without a prefix length.
func bareAddress(text string) (netip.Addr, bool) {
	network, ok := address.ParseRange(strings.TrimSpace(text))
	return network.Addr(), ok && !strings.Contains(text, "/")
}

// readSpamhausJSON returns the range in a line such as {"cidr":"192.0.2.0/24","sblid":"SBL1"}, or "" for metadata.
func readSpamhausJSON(line string) (string, error) {
	var entry struct{ CIDR, Type string }
	if err := json.Unmarshal([]byte(line), &entry); err != nil || entry.CIDR == "" && entry.Type != "metadata" {
		return "", fmt.Errorf(`want JSON like {"cidr": "192.0.2.0/24"}, got %.80q`, line)
	}
	return entry.CIDR, nil
}
