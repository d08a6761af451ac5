package accesslog

import (
	"net/netip"
	"strings"

	"github.com/rlserver/rlserver/internal/base/address"
)

// lineStarts finds out what the lines of one file in a common format begin with. Of two addresses, the first is
// either the host that the visitor asked for, or X-Forwarded-For before the peer. Only the other lines can
// tell, and they vote, because a visitor chooses both the host and the header of its own line.
//
// A line votes for the host if it begins with a name, or with an address and a port. It votes for the header if it
// begins with - or a list, or with a public address before a private or trusted one. The lines vote until maxWaiting
// bytes after the first line with two addresses. In a tie the host comes first, unless no line has voted.
type lineStarts struct {
	hosts, headers int        // the lines that seem to begin with each
	pairs          bool       // some line begins with two addresses
	lastPublic     netip.Addr // the first address of the latest such line that has voted

	decided, hostFirst bool
}

// waits reports whether lines have been read whose meaning is still open.
func (s *lineStarts) waits() bool { return s.pairs && !s.decided }

func (s *lineStarts) decide() {
	s.decided = true
	s.hostFirst = s.favorHost()
}

func (s *lineStarts) favorHost() bool { return s.hosts > 0 && s.hosts >= s.headers }

// doubtful reports whether the whole file fails to support the decision.
func (s *lineStarts) doubtful() bool {
	return s.pairs && (s.hosts == s.headers || s.hostFirst != s.favorHost())
}

// readStart reads the start of a line: [host] address [peer] - user. The address may be a whole
// X-Forwarded-For, whose first entries can be any text.
func (p *parser) readStart(head string) {
	words, _, _ := strings.Cut(head, " - ")
	if first, rest, found := strings.Cut(words, " "); found && p.startsWithHost(first, rest) {
		p.values[roleHost] = first
		words = rest
	}
	list, _, rest := cutList(words)
	peer, _, _ := strings.Cut(rest, " ")
	if isAbsent(list) && peer != "" {
		list = peer
	}
	p.values[roleAddress] = list
	p.values[rolePeer] = peer
}

// startsWithHost reports whether the first of a line's words is the host, and counts the line's vote.
func (p *parser) startsWithHost(first, rest string) bool {
	s := &p.starts
	_, last, _ := cutList(rest)
	second, ok := address.Parse(last)
	switch {
	case !ok:
		return false
	case isHost(first):
		s.hosts++
		return true
	case !isAddress(first): // it is absent, or the start of a list
		s.headers++
		return false
	}
	s.pairs = true
	// An address that stays the same may also be a host with visitors from its own network.
	if public, _ := address.Parse(first); p.seemsProxy(second) && !p.seemsProxy(public) && public != s.lastPublic {
		s.headers++
		s.lastPublic = public
	}
	return s.hostFirst
}

func (p *parser) seemsProxy(a netip.Addr) bool {
	return a.IsPrivate() || a.IsLoopback() || p.trusted.Trusts(a)
}

// isHost reports whether word is a name, or has a port as Apache's %v:%p does.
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
