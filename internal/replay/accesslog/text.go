package accesslog

import (
	"bytes"
	"errors"
	"strconv"

	"github.com/rlserver/rlserver/internal/address"
)

var (
	errFormat = errors.New("the line is in no known format")
	errCut    = errors.New("the line ends within its request")
)

// parseText fills values from a line with [time] "request". The visitor chooses the user name that may
// come before these, but its quotes are escaped.
func parseText(line []byte, values []string, needForwarded bool) error {
	head, rest, found := bytes.Cut(line, []byte(`] "`))
	open := bytes.LastIndexByte(head, '[')
	if !found || open < 0 {
		return errFormat
	}
	values[roleTime] = string(head[open+1:])
	if open == 0 {
		return parseEnvoy(rest, values)
	}
	request, rest, found := cutEscaped(rest)
	if !found {
		return errCut
	}
	values[roleRequest] = request
	first, head, _ := bytes.Cut(head, []byte(" "))
	values[roleAddress] = string(first)
	if bytes.Contains(first, []byte(":")) { // Apache's vhost_combined begins with host:port
		second, _, _ := bytes.Cut(head, []byte(" "))
		if _, ok := address.ParseBytes(second); ok {
			values[roleHost] = string(first)
			values[roleAddress] = string(second)
		}
	}
	if needForwarded {
		values[roleForwarded] = forwardedOfNginx(rest)
	}
	return nil
}

// forwardedOfNginx returns the X-Forwarded-For that nginx's format "main" has after the user agent.
func forwardedOfNginx(afterRequest []byte) string {
	_, rest, _ := bytes.Cut(afterRequest, []byte(`"`))
	for range 2 {
		_, rest, _ = cutEscaped(rest)
		var adjacent bool
		if rest, adjacent = bytes.CutPrefix(rest, []byte(` "`)); !adjacent {
			return ""
		}
	}
	if list, _, _ := cutEscaped(rest); !isAbsent(list) {
		return list
	}
	return ""
}

// cutEscaped decodes text up to its closing quote, and returns what follows that.
func cutEscaped(text []byte) (value string, rest []byte, found bool) {
	decoded := make([]byte, 0, 256)
	for len(text) > 0 {
		if text[0] == '"' {
			return string(decoded), text[1:], true
		}
		c, size := text[0], 1
		if c == '\\' {
			c, size = nextByte(text)
		}
		decoded = append(decoded, c)
		text = text[size:]
	}
	return "", nil, false
}

// nextByte decodes the start of text, which may be nginx's \xHH, or Apache's \" or \\.
func nextByte(text []byte) (c byte, size int) {
	if len(text) >= 2 && text[0] == '\\' && (text[1] == '"' || text[1] == '\\') {
		return text[1], 2
	}
	if len(text) >= 4 && text[0] == '\\' && text[1] == 'x' {
		if n, err := strconv.ParseUint(string(text[2:4]), 16, 8); err == nil {
			return byte(n), 4
		}
	}
	return text[0], 1
}

// parseEnvoy reads what follows the time in Envoy's default format, which escapes nothing:
//
//	GET /path HTTP/1.1" 200 - 0 5 1 1 "X-Forwarded-For" "user agent" "request ID" "host" "upstream"
func parseEnvoy(line []byte, values []string) error {
	request, rest, found := bytes.Cut(line, []byte(" HTTP/"))
	if !found {
		return errors.New("the line has no whole HTTP request")
	}
	values[roleRequest] = string(request)
	_, rest, _ = bytes.Cut(rest, []byte(`"`))
	fields := bytes.Split(rest, []byte(`" "`))
	list, whole := bytes.CutSuffix(fields[0], []byte(`"`))
	open := bytes.LastIndexByte(list, '"')
	list = list[open+1:]
	if open < 0 || !whole && len(fields) == 1 || isAbsent(string(list)) {
		return errors.New("the line has no X-Forwarded-For, which Envoy sets with use_remote_address: true")
	}
	values[roleAddress] = string(list)
	if len(fields) >= 5 && !isAbsent(string(fields[len(fields)-2])) {
		values[roleHost] = string(fields[len(fields)-2])
	}
	return nil
}
