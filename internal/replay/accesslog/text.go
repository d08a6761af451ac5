package accesslog

import (
	"bytes"
	"errors"
	"net/netip"
	"strconv"
	"strings"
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
	parseAddresses(string(head[:open]), values)
	if before, isTraefik := bytes.CutSuffix(rest, []byte("ms")); isTraefik {
		setMilliseconds(before, values)
	}
	if needForwarded {
		values[roleForwarded] = forwardedOfNginx(rest)
		if isAddress(values[rolePeer]) {
			values[roleForwarded] += "," + values[roleAddress]
		}
	}
	return nil
}

// parseAddresses reads the start of a line: [host] address [peer] - user. The address may be a whole
// X-Forwarded-For, whose first entries can be any text.
func parseAddresses(head string, values []string) {
	words, _, _ := strings.Cut(head, " - ")
	if first, rest, found := strings.Cut(words, " "); found && isHost(first) {
		if _, last, _ := cutList(rest); isAddress(last) {
			values[roleHost] = first
			words = rest
		}
	}
	list, _, rest := cutList(words)
	peer, _, _ := strings.Cut(rest, " ")
	if isAbsent(list) && peer != "" {
		list = peer
	}
	values[roleAddress] = list
	values[rolePeer] = peer
}

// isHost reports whether word can be Apache's %v or %v:%p. An address without a port is the visitor's.
func isHost(word string) bool {
	if _, err := netip.ParseAddrPort(word); err == nil {
		return true
	}
	return !isAbsent(word) && !strings.Contains(word, ",") && !isAddress(word)
}

// cutList splits words after the address that follows the last comma, or else after the first word.
func cutList(words string) (list, last, rest string) {
	if comma := strings.LastIndexByte(words, ','); comma >= 0 {
		last, rest, _ = strings.Cut(strings.TrimLeft(words[comma+1:], " "), " ")
		if isAddress(last) {
			return words[:comma+1] + last, last, rest
		}
	}
	list, rest, _ = strings.Cut(words, " ")
	return list, list, rest
}

// setMilliseconds takes the last word of text as the duration of a request that began at the line's time.
func setMilliseconds(text []byte, values []string) {
	values[roleDuration] = string(text[bytes.LastIndexByte(text, ' ')+1:])
	values[roleStartMS] = values[roleTime]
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
//	GET /path HTTP/1.1" 200 - 0 5 duration 1 "X-Forwarded-For" "user agent" "request ID" "host" "upstream"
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
	numbers, list := bytes.TrimSpace(list[:max(open, 0)]), list[open+1:]
	if open < 0 || !whole && len(fields) == 1 || isAbsent(string(list)) {
		return errors.New("the line has no X-Forwarded-For, which Envoy sets with use_remote_address: true")
	}
	values[roleAddress] = string(list)
	setMilliseconds(numbers[:max(bytes.LastIndexByte(numbers, ' '), 0)], values)
	if len(fields) >= 5 && !isAbsent(string(fields[len(fields)-2])) {
		values[roleHost] = string(fields[len(fields)-2])
	}
	return nil
}
