package client

import (
	"slices"
	"strings"

	"github.com/rlserver/rlserver/internal/request/urlpath"
)

// A visitor can choose the attribute "host", and must not avoid a limit or a block during an outage by inventing
// one. So the caches also file a request without its host, and a fallback looks there last.

// withoutHost returns q without the attribute "host", and reports whether q has it.
func (q *decisionKey) withoutHost() (key decisionKey, found bool) {
	key = *q
	for _, rest := q.cutAddress(); rest != ""; {
		before := q.attrs[:len(q.attrs)-len(rest)]
		var name string
		name, rest = cutPacked(rest)
		_, rest = cutPacked(rest)
		if name == urlpath.HostAttr {
			key.attrs = before + rest
			return key, true
		}
	}
	return key, false
}

// readsHost reports whether p matches or counts by the host.
func readsHost(p *Policy) bool {
	matches := slices.ContainsFunc(p.Attrs, func(attr Attr) bool { return attr.Name == urlpath.HostAttr })
	return matches || slices.Contains(strings.Split(p.Per, ","), urlpath.HostAttr)
}
