package accesslog

import (
	"encoding/json/jsontext"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

var (
	errFormat    = errors.New("the line is in no known format")
	errAmbiguous = errors.New("the line can be split in several ways; a visitor's text must be in quotes and escaped")
)

// layout reads the lines of one text format: fixed texts with values between them.
type layout struct {
	start     string
	variables []variable
	decode    func(string) string // nil if nothing is escaped
	unique    bool                // all ways to split a line must agree; otherwise the shortest values win
}

// matcher splits lines by layouts. It is for one goroutine.
type matcher struct {
	*layout // that was tried last

	values   []string // of the line that matched last, by variable
	trying   []string
	deadEnds []deadEnd // by variable
	budget   int       // bytes that may still be searched; negative if the line is ambiguous
}

// variable is a value in a layout.
type variable struct {
	uses    []use
	shape   shape  // nil for any text
	escaped bool   // it has no quote without a backslash
	end     string // the fixed text that follows
}

// deadEnd is a stretch in which a value cannot end. Both numbers count the bytes up to the line's end.
type deadEnd struct{ from, to int }

var variablePattern = regexp.MustCompile(`\$(\w+|\{\w+\})`)

// newLayout reads a description, in which $name or ${name} stands for a value.
func newLayout(description string, lookUp func(name string) variable) *layout {
	texts := variablePattern.Split(description, -1)
	l := &layout{start: texts[0]}
	for i, name := range variablePattern.FindAllString(description, -1) {
		v := lookUp(strings.Trim(name, "${}"))
		v.end = texts[i+1]
		l.variables = append(l.variables, v)
	}
	return l
}

// match sets m.values, or returns errFormat or errAmbiguous.
func (m *matcher) match(l *layout, line string) error {
	rest, found := strings.CutPrefix(line, l.start)
	if !found {
		return errFormat
	}
	m.layout = l
	if len(m.trying) < len(l.variables) {
		m.trying = make([]string, len(l.variables))
		m.deadEnds = make([]deadEnd, len(l.variables))
	}
	clear(m.deadEnds)
	m.values = m.values[:0]
	m.budget = 1<<22 + 64*len(line)
	found = m.split(0, rest)
	switch {
	case m.budget < 0:
		return errAmbiguous
	case !found:
		return errFormat
	}
	return nil
}

// split reports whether text matches the variables from i on.
func (m *matcher) split(i int, text string) (found bool) {
	if i == len(m.variables) {
		return text == "" && m.accept()
	}
	v := &m.variables[i]
	least, most := v.bounds(text, i == len(m.variables)-1)
	stretch := deadEnd{len(text) - least + 1, len(text) - most}
	m.budget -= max(most, 1)
	if dead := m.deadEnds[i]; least > most || stretch.from <= dead.from && stretch.to >= dead.to {
		return false
	}
	within := text[:min(most+len(v.end), len(text))]
	for n := least; n <= most && m.budget >= 0 && (m.unique || !found); n++ {
		skip := strings.Index(within[n:], v.end)
		if skip < 0 {
			break
		}
		n += skip
		m.trying[i] = text[:n]
		found = m.split(i+1, text[n+len(v.end):]) || found
	}
	if !found {
		m.deadEnds[i] = stretch
	}
	return found
}

// bounds is the variable's shape, narrowed by what follows it.
func (v *variable) bounds(text string, isLast bool) (least, most int) {
	most = len(text)
	if v.shape != nil {
		if least, most = v.shape(text); v.end == "" { // as in $host$request_uri
			least = max(least, most)
		}
	}
	if v.escaped {
		most = closingQuote(text[:most])
		if quote := strings.IndexByte(v.end, '"'); quote >= 0 {
			least = max(least, most-quote)
		}
	}
	if isLast {
		least = max(least, len(text)-len(v.end))
	}
	return least, most
}

// accept keeps the first way to split a line, and reports whether a further one has the same meaning.
func (m *matcher) accept() bool {
	if len(m.values) == 0 {
		m.values = append(m.values, m.trying[:len(m.variables)]...)
		return true
	}
	for i, v := range m.variables {
		afterProtocol := v.has(roleRequest) && strings.HasPrefix(m.trying[i], m.values[i]) &&
			strings.Contains(m.values[i], " HTTP/")
		if len(v.uses) > 0 && m.trying[i] != m.values[i] && !afterProtocol {
			m.budget = -1
		}
	}
	return m.budget >= 0
}

// fill passes on the values of the line that matched last.
func (m *matcher) fill(set func([]use, string)) {
	for i, value := range m.values {
		if uses := m.variables[i].uses; len(uses) > 0 {
			if m.decode != nil {
				value = m.decode(value)
			}
			set(uses, value)
		}
	}
}

func (v *variable) has(r role) bool {
	return slices.ContainsFunc(v.uses, func(u use) bool { return u.role == r })
}

func (l *layout) has(r role) bool {
	return slices.ContainsFunc(l.variables, func(v variable) bool { return v.has(r) })
}

// lacks names a part of a request that the layout does not have, or returns "".
func (l *layout) lacks() string {
	switch {
	case !l.has(roleTime):
		return "time"
	case !l.has(roleAddress) && !l.has(roleForwarded) && !l.has(roleClient):
		return "address"
	case !l.has(roleRequest) && (!l.has(roleMethod) || !l.has(roleURI)):
		return "request"
	}
	return ""
}

// shape returns the bounds of the length of a value at the start of text. If there is none, least is above most.
type shape func(text string) (least, most int)

const (
	digits       = "0123456789"
	alphanumeric = digits + "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ"
)

// madeOf is the shape of at least so many of these bytes.
func madeOf(least int, allowed string) shape {
	var set [256]bool
	for _, c := range []byte(allowed) {
		set[c] = true
	}
	return func(text string) (_, most int) {
		for most < len(text) && set[text[most]] {
			most++
		}
		return least, most
	}
}

// without is the shape of any text that lacks these bytes.
func without(stops string) shape {
	return func(text string) (least, most int) {
		if n := strings.IndexAny(text, stops); n >= 0 {
			return 0, n
		}
		return 0, len(text)
	}
}

func numberShape() shape { return madeOf(1, digits+".+-") }

// addressShape also fits nginx's "unix:".
func addressShape() shape {
	word := madeOf(1, digits+"abcdefABCDEF.:[]unix")
	return func(text string) (least, most int) {
		if least, most = word(text); !strings.ContainsAny(text[:most], ".:") {
			return 1, 0
		}
		return least, most
	}
}

// timeShape needs a colon, which a user name cannot have.
func timeShape() shape {
	word := madeOf(1, alphanumeric+"/:.+-")
	return func(text string) (least, most int) {
		const zone = len(" +0000")
		_, n := word(text)
		switch rest := text[n:]; {
		case !strings.Contains(text[:n], ":"):
			return 1, 0
		case len(rest) >= zone && (rest[:2] == " +" || rest[:2] == " -") && strings.Trim(rest[2:zone], digits) == "":
			return n + zone, n + zone
		}
		return 1, n
	}
}

// beforeTime is the shape of all before [time] "request". The visitor chooses the user name in it, but its
// quotes are escaped.
func beforeTime(text string) (least, most int) {
	n := strings.LastIndexByte(text[:max(strings.Index(text, `] "`), 0)], '[')
	return max(n, 1), max(n, 0)
}

// closingQuote returns the index of the first quote that is not escaped, or else the length of text.
func closingQuote(text string) int {
	for n := 0; ; n++ {
		skip := strings.IndexByte(text[n:], '"')
		if skip < 0 {
			return len(text)
		}
		n += skip
		if backslashes := n - len(strings.TrimRight(text[:n], `\`)); backslashes%2 == 0 {
			return n
		}
	}
}

func decodeBackslashes(text string) string { return decode(text, `\`, nextByte) }

func decodeHAProxy(text string) string {
	return decode(text, "#", func(rest string) (byte, int) { return nextHex(rest, "#") })
}

// decode replaces the escapes, which begin with mark.
func decode(text, mark string, next func(string) (c byte, size int)) string {
	if !strings.Contains(text, mark) {
		return text
	}
	decoded := make([]byte, 0, len(text))
	for text != "" {
		c, size := next(text)
		decoded = append(decoded, c)
		text = text[size:]
	}
	return string(decoded)
}

// nextByte decodes the start of text, which may be nginx's \xHH, or Apache's \" or \\.
func nextByte(text string) (c byte, size int) {
	if len(text) >= 2 && text[0] == '\\' && (text[1] == '"' || text[1] == '\\') {
		return text[1], 2
	}
	return nextHex(text, `\x`)
}

func nextHex(text, mark string) (c byte, size int) {
	if hex, found := strings.CutPrefix(text, mark); found && len(hex) >= 2 {
		if n, err := strconv.ParseUint(hex[:2], 16, 8); err == nil {
			return byte(n), len(mark) + 2
		}
	}
	return text[0], 1
}

func decodeJSON(text string) string {
	decoded, _ := jsontext.AppendUnquote(nil, []byte(`"`+text+`"`)) // it replaces invalid UTF-8
	return string(decoded)
}

var errLogFormat = errors.New("the line does not match --log-format")

// LogFormat is the text of nginx's log_format.
type LogFormat struct{ text, escape string }

// Set takes the bare text, or the directive from any of its words on.
func (f *LogFormat) Set(text string) error {
	const (
		gap    = `(?:\s|#.*\n)*`
		quoted = `'(?:[^'\\]|\\.)*'|"(?:[^"\\]|\\.)*"`
	)
	if f.text != "" {
		return errors.New("want only one format")
	}
	text = strings.TrimSpace(text)
	directive := regexp.MustCompile(`^` + gap + `(log_format\s+)?(?:[\w.-]+\s+)?(?:escape=(\w*)\s+)?` +
		`((?:` + gap + `(?:` + quoted + `))+|[^\s'";]+)\s*(;?)\s*(?:#.*)?$`).FindStringSubmatch(text)
	switch {
	case directive == nil && strings.HasPrefix(text, "log_format"):
		return errors.New("want one directive with closed quotes: log_format NAME [escape=...] 'TEXT' 'MORE'")
	case directive == nil, directive[1]+directive[2]+directive[4] == "" && isBare(directive[3]):
	default:
		f.escape = directive[2]
		text = ""
		for _, word := range regexp.MustCompile(quoted+`|#.*|\S+`).FindAllString(directive[3], -1) {
			if word[0] == '\'' || word[0] == '"' {
				text += word[1 : len(word)-1]
			} else if word[0] != '#' {
				text += word
			}
		}
	}
	// The path and its query are read as one target.
	text = regexp.MustCompile(`uri(\$is_args|\?)\$(args|query_string)\b`).ReplaceAllString(text, "uri")
	text = strings.ReplaceAll(text, "$http_host$", "$host$") // which ends where the path begins
	unescape := strings.NewReplacer(`\t`, "\t", `\r`, "\r", `\n`, "\n", `\"`, `"`, `\'`, `'`, `\\`, `\`)
	f.text = strings.TrimSpace(unescape.Replace(text))
	switch {
	case f.escape != "" && f.escape != "default" && f.escape != "json" && f.escape != "none":
		return fmt.Errorf("escape must be default, json or none, got %q", f.escape)
	case !variablePattern.MatchString(f.text):
		return errors.New("want nginx's variables, such as $remote_addr, in single quotes to keep them from the shell")
	case strings.Contains(f.text, "\n"):
		return errors.New("want a format of one line, or each of its parts in quotes")
	}
	return nil
}

// isBare tells a format such as "$msec" "$request" from the strings of a directive.
func isBare(words string) bool {
	isOneString := words[0] == '"' && closingQuote(words[1:]) == len(words)-2
	return !isOneString && !strings.ContainsAny(words, "'\n")
}

// layout returns nil without a LogFormat.
func (o *Options) layout() *layout {
	f := o.LogFormat
	if f.text == "" {
		return nil
	}
	uses := o.Fields.uses()
	if !o.KeepQuery && len(o.Fields.named) == 0 { // the query does not count, so it need not be unambiguous
		delete(uses, "args")
		delete(uses, "query_string")
	}
	if len(o.Trusted) == 0 && len(o.Fields.named) == 0 && strings.Contains(f.text, "$remote_addr") {
		delete(uses, "http_x_forwarded_for") // it does not count, so it need not be unambiguous
	}
	l := newLayout(f.text, func(name string) variable {
		name = strings.ToLower(name)
		named := slices.Concat(uses[name], uses["$"+name])
		return variable{uses: named, shape: nginxShape(name), escaped: f.escape != "none"}
	})
	l.unique = true
	switch f.escape {
	case "json":
		l.decode = decodeJSON
	case "", "default":
		l.decode = decodeBackslashes
	}
	return l
}

// nginxShape returns nil for a variable that may hold any text of a visitor.
func nginxShape(name string) shape {
	switch name {
	case "time_local", "time_iso8601":
		return timeShape()
	case "remote_addr", "realip_remote_addr", "server_addr":
		return addressShape()
	case "msec", "status", "bytes_sent", "body_bytes_sent", "request_length", "request_time", "remote_port",
		"server_port", "connection", "connection_requests", "pid":
		return numberShape()
	case "request_method", "scheme", "request_id", "hostname", "ssl_protocol", "ssl_cipher", "upstream_cache_status":
		return madeOf(0, alphanumeric+"._-")
	case "host":
		return without("/ ")
	case "server_name", "request_uri", "server_protocol":
		return without(" ")
	}
	return nil
}

// checkLogFormat fails if no line in the format could be a request.
func (o *Options) checkLogFormat() error {
	if l := o.layout(); l != nil && l.lacks() != "" {
		return fmt.Errorf("--log-format has no %s: it needs $time_local, $time_iso8601 or $msec; $remote_addr; "+
			"and $request, or $request_method and $request_uri; --field names other variables", l.lacks())
	}
	return nil
}

// readLogFormat returns errFormat if the line does not match.
func (p *parser) readLogFormat(line string) error {
	l := p.logFormat
	err := errFormat
	// Empty values at the end have lost the spaces between them.
	for i, lost := len(l.variables)-1, ""; i >= 0 && errors.Is(err, errFormat); i-- {
		end := l.variables[i].end
		kept := strings.TrimRight(end, " \t")
		lost = end[len(kept):] + lost
		if err = p.matcher.match(l, line+lost); kept != "" {
			break
		}
	}
	if err != nil {
		return err
	}
	if l.start == "" && l.variables[0].shape == nil { // the first value includes any wrappers
		for range maxWrappers {
			p.matcher.values[0], _ = cutWrapper(p.matcher.values[0])
		}
	}
	p.matcher.fill(p.set)
	p.takeHostFromURL()
	return nil
}
