package accesslog

import (
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
)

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
