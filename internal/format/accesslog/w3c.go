package accesslog

import (
	"errors"
	"fmt"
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

// readColumns reports whether the line matches #Fields. CloudFront separates values with tabs and writes a
// space as %20. IIS separates them with spaces and writes +.
func (p *parser) readColumns(line string) bool {
	space := "%20"
	if p.columns.match(line+"\t") != nil {
		words := strings.FieldsFunc(strings.ReplaceAll(line, "\t", "+"), func(c rune) bool { return c == ' ' })
		if p.columns.match(strings.Join(words, "\t")+"\t") != nil {
			return false
		}
		space = "+"
	}
	p.columns.fill(p.set)
	v := p.values
	v[roleAddress] = strings.ReplaceAll(v[roleAddress], space, " ")
	v[roleForwarded] = strings.ReplaceAll(decodeBackslashes(v[roleForwarded]), space, " ")
	v[roleAPIKey] = strings.Replace(v[roleAPIKey], "Bearer"+space, "Bearer ", 1)
	return true
}
