package accesslog

import (
	"encoding/csv"
	"errors"
	"fmt"
	"regexp"
	"strings"
)

var (
	errNoRequest = errors.New("the line is blank or describes the log")
	errColumns   = errors.New("the line must have one value for each name in #Fields")
)

// readDirective returns errNoRequest for a valid directive of a W3C log, and errFormat for other lines.
// A line with a quote may be a request that begins with a visitor's header.
func (p *parser) readDirective(line string) error {
	name, text, _ := strings.Cut(strings.ToLower(line), ":")
	switch {
	case strings.Contains(line, `"`):
		return errFormat
	case name == "#fields":
		return p.setColumns(strings.Fields(text))
	case name == "#version", name == "#software", name == "#remark", strings.HasSuffix(name, "date"):
		return errNoRequest
	}
	return errFormat
}

func (p *parser) setColumns(names []string) error {
	const most = 1000
	p.columns = nil
	if len(names) > most {
		return fmt.Errorf("#Fields must have at most %d names, got %d", most, len(names))
	}
	l := &layout{}
	for _, name := range names {
		v := variable{uses: p.uses[name], shape: without("\t"), end: "\t"}
		if name == "date" {
			v.shape = madeOf(1, digits+"-/")
		}
		l.variables = append(l.variables, v)
	}
	if part := l.lacks(); part != "" {
		return fmt.Errorf("#Fields has no %s: it needs date, time, c-ip, cs-method and cs-uri-stem, or --field", part)
	}
	p.columns = l
	return errNoRequest
}

// readColumns reports whether the line matches #Fields. CloudFront separates values with tabs. IIS separates
// them with spaces, writes a space as +, and leaves a visitor's quotes as they are. Others put texts in quotes.
func (p *parser) readColumns(line string) bool {
	v := p.values
	switch {
	case p.matchQuoted(line, '\t'), p.matchQuoted(line, ' '):
	case p.matcher.match(p.columns, line+"\t") == nil:
		v[roleEdge] = "tabs"
	case !p.matchColumns(strings.FieldsFunc(line, func(c rune) bool { return c == ' ' })):
		return false
	}
	p.matcher.fill(p.set)
	v[roleAddress] = strings.ReplaceAll(v[roleAddress], "+", " ")
	v[roleForwarded] = strings.ReplaceAll(decodeBackslashes(v[roleForwarded]), "+", " ")
	v[roleAPIKey] = strings.Replace(v[roleAPIKey], "Bearer+", "Bearer ", 1)
	v[roleAPIKey] = strings.Replace(v[roleAPIKey], "Basic+", "Basic ", 1)
	return true
}

// matchQuoted reads values in quotes, within which a quote is doubled. In a log that quotes nothing, a
// visitor's quotes can only join values, and then too few remain.
func (p *parser) matchQuoted(line string, separator rune) bool {
	if !strings.Contains(line, `"`) || !strings.ContainsRune(line, separator) {
		return false
	}
	r := csv.NewReader(strings.NewReader(line))
	r.Comma = separator
	r.LazyQuotes = true
	r.TrimLeadingSpace = separator == ' '
	values, err := r.Read()
	return err == nil && p.matchColumns(values)
}

func (p *parser) matchColumns(values []string) bool {
	for i, value := range values {
		values[i] = strings.ReplaceAll(value, "\t", " ")
	}
	return p.matcher.match(p.columns, strings.Join(values, "\t")+"\t") == nil
}

var escapedEscape = regexp.MustCompile(`%25([[:xdigit:]]{2})`)

// decodeCloudFront removes the escapes that CloudFront adds to each value. The target keeps those of the visitor.
// CloudFront logs /café as /caf%25C3%25A9. A log counts as CloudFront's if it has the field x-edge-location, or is a W3C
// log with tabs between its values and no quotes.
func decodeCloudFront(values []string) {
	for r := int(roleAddress); r < len(values); r++ {
		switch {
		case !strings.Contains(values[r], "%"):
		case r == int(roleURI), r == int(roleQuery), r == int(roleRequest):
			values[r] = escapedEscape.ReplaceAllString(values[r], "%$1")
		default:
			values[r] = decode(values[r], "%", func(rest string) (byte, int) { return nextHex(rest, "%") })
		}
	}
}
