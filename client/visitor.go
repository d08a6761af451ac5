package client

import (
	"fmt"
	"slices"
	"strings"

	"github.com/rlserver/rlserver/client/internal/uri"
	"github.com/rlserver/rlserver/internal/base/address"
	"github.com/rlserver/rlserver/internal/request/urlpath"
)

// setURI stores a Request.URI, which may be empty, as uri.Parse returns it.
func (q *decisionKey) setURI(text string) (err error) {
	switch {
	case text == "":
		return nil
	case q.endpoint != "":
		return fmt.Errorf("%w: Endpoint must be empty if URI is set, got %.100q", ErrInvalid, q.endpoint)
	}
	if q.endpoint, q.asSent, err = uri.Parse(text); err != nil {
		return fmt.Errorf("%w: URI %w", ErrInvalid, err)
	}
	q.loose = true
	return nil
}

// setAddress stores a Request.Address, which may be empty, in its canonical form. Like the server, it
// replaces a client that is the same address by its network. That also selects the bucket's owner.
func (q *decisionKey) setAddress(text string) error {
	if text == "" {
		return nil
	}
	addr, ok := address.Parse(text)
	if !ok {
		return fmt.Errorf("%w: Address must be one IP address, with or without a port, got %.100q", ErrInvalid, text)
	}
	q.replaceAddress(addr.String())
	if q.subject == text || address.Spells(q.subject, addr) {
		q.subject = address.Key(addr)
	}
	return nil
}

// addressMark encloses the address at the start of decisionKey.attrs. A field of its own would make
// all keys larger and slower to hash.
const addressMark = "@"

// cutAddress splits q.attrs into the address, which may be empty, and the packed attributes.
func (q *decisionKey) cutAddress() (addr, packed string) {
	if packed, found := strings.CutPrefix(q.attrs, addressMark); found {
		addr, packed, _ = strings.Cut(packed, addressMark)
		return addr, packed
	}
	return "", q.attrs
}

// address returns the full Request.Address in its canonical form, or "".
func (q *decisionKey) address() string {
	addr, _ := q.cutAddress()
	return addr
}

func (q *decisionKey) replaceAddress(addr string) {
	_, packed := q.cutAddress()
	q.attrs = addressMark + addr + addressMark + packed
}

// network returns the text by which q's address is counted, or "" if there is no address.
func (q *decisionKey) network() string {
	text := q.address()
	if !strings.Contains(text, ":") {
		return text
	}
	addr, _ := address.Parse(text) // setAddress has checked it
	return address.Key(addr)
}

// filedUnder yields the keys under which a fallback remembers a limit or a block of q: its endpoint,
// and for a URI also the form that it shares with its other spellings. That is the form that ignores
// the least, so that a visitor cannot file the policy of one path under another.
func (q *decisionKey) filedUnder(yield func(decisionKey) bool) {
	if !q.loose {
		yield(*q)
		return
	}
	own := q.withEndpoint(q.endpoint, false)
	own.asSent = q.asSent
	if !yield(own) {
		return
	}
	shared := leastFolded(q.endpoint)
	if q.asSent {
		all := uri.Endpoints(q.endpoint)
		shared = leastFolded(all[0])
		if slices.ContainsFunc(all, func(other string) bool { return leastFolded(other) != shared }) {
			return // the policy may belong to any of these paths
		}
	}
	yield(q.withEndpoint(shared, true))
}

func leastFolded(endpoint string) string {
	forms := uri.Folded(endpoint)
	return forms[len(forms)-1]
}

// foundUnder yields the keys under which a fallback looks for a limit or a block of q, the closest first.
func (q *decisionKey) foundUnder(yield func(decisionKey) bool) {
	for key := range q.spellings {
		if !yield(key) {
			return
		}
	}
	if anyHost, found := q.withoutHost(); found {
		anyHost.spellings(yield)
	}
}

// spellings yields q with each form of its endpoint, the closest first.
func (q *decisionKey) spellings(yield func(decisionKey) bool) {
	endpoints := []string{q.endpoint}
	if !q.loose || q.asSent {
		if !yield(*q) || !q.loose {
			return
		}
		endpoints = uri.Endpoints(q.endpoint)
	}
	for _, endpoint := range endpoints {
		if !yield(q.withEndpoint(endpoint, false)) {
			return
		}
		for _, form := range slices.Backward(uri.Folded(endpoint)) {
			if !yield(q.withEndpoint(form, true)) {
				return
			}
		}
	}
}

// withEndpoint returns q with another endpoint, which is normalized.
func (q *decisionKey) withEndpoint(endpoint string, folded bool) decisionKey {
	key := *q
	key.endpoint = endpoint
	key.loose = folded
	key.asSent = false
	return key
}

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
