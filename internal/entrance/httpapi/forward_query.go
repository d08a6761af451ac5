package httpapi

import (
	"net/http"
	"net/netip"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"github.com/rlserver/rlserver/internal/base/address"
	"github.com/rlserver/rlserver/internal/decide"
	"github.com/rlserver/rlserver/internal/request/urlpath"
	"github.com/rlserver/rlserver/limit"
)

// maxQueryAttrs is the attributes of a request, without the two that forward-auth sets.
const maxQueryAttrs = decide.MaxAttrs - 2

// maxHops is the highest value of the parameter hops.
const maxHops = 100

// query holds the parameters of a forward-auth request, which come from the proxy's configuration.
type query struct {
	client, tier source // the zero source as client means the address
	keyHeader    string // the header with the API key, in canonical form, or ""
	attrs        []queryAttr
	cost         int64
	deny         int // the status of a denial
	loosePaths   bool
	names        []string // of all parameters read so far

	// These say where the visitor's address is.
	hops          int64 // 1 if trusted is not empty
	trusted       []netip.Prefix
	addressHeader string // in canonical form, or ""
}

type queryAttr struct {
	name string
	source
}

// source is where a value comes from: a header, or else a fixed text.
type source struct {
	header string // in canonical form
	text   string
}

// parse reads a raw query into q, reusing q's memory.
func (q *query) parse(raw string) error {
	*q = query{
		attrs: q.attrs[:0], names: q.names[:0], trusted: q.trusted[:0],
		cost: 1, deny: http.StatusTooManyRequests, hops: 1, loosePaths: true,
	}
	for pair := range strings.SplitSeq(raw, "&") {
		if pair == "" {
			continue
		}
		name, value, _ := strings.Cut(pair, "=")
		name, nameErr := url.QueryUnescape(name)
		value, valueErr := url.QueryUnescape(value)
		if valueErr != nil && name == "api_key" {
			return invalidf("api_key has a bad escape") // without the value, which may be a key
		}
		if nameErr != nil || valueErr != nil {
			return invalidf("parameter %s has a bad escape", quote(pair))
		}
		if slices.Contains(q.names, name) {
			return invalidf("parameter %s is given twice", quote(name))
		}
		q.names = append(q.names, name)
		if err := q.set(name, value); err != nil {
			return err
		}
	}
	switch {
	case !slices.Contains(q.names, "client"):
		return invalidf("missing parameter: client, which must be address, header:NAME or text:VALUE")
	case len(q.trusted) > 0 && slices.Contains(q.names, "hops"):
		return invalidf("hops and trusted cannot both be given")
	case len(q.trusted) == 0 && q.addressHeader != "":
		return invalidf("address needs trusted, the ranges of the proxies that set the header %s", q.addressHeader)
	}
	return q.checkKeyHeader()
}

func (q *query) set(name, value string) (err error) {
	switch name {
	case "client":
		var ok bool
		if q.client, ok = parseSource(value); value != "address" && (!ok || q.client == source{}) {
			return invalidf("client must be address, header:NAME or text:VALUE, got %s", quote(value))
		}
	case "tier":
		var ok bool
		if q.tier, ok = parseSource(value); !ok {
			return invalidf("tier must be header:NAME or text:VALUE, got %s", quote(value))
		}
	case "api_key":
		return q.setKeyHeader(value)
	case "cost":
		q.cost, err = integer(name, value, 0, limit.MaxUnits)
	case "hops":
		q.hops, err = integer(name, value, 1, maxHops)
	case "trusted":
		return q.setTrusted(value)
	case "address":
		from, ok := parseSource(value)
		if q.addressHeader = from.header; !ok || from.header == "" {
			return invalidf("address must be header:NAME, got %s", quote(value))
		}
	case "deny":
		if value == "403" {
			q.deny = http.StatusForbidden
		} else if value != "429" {
			return invalidf("deny must be 429 or 403, got %s", quote(value))
		}
	case "paths":
		if q.loosePaths = value == "loose"; !q.loosePaths && value != "exact" {
			return invalidf("paths must be loose or exact, got %s", quote(value))
		}
	default:
		return q.addAttr(name, value)
	}
	return err
}

func (q *query) setTrusted(list string) error {
	trusted, bad, ok := address.AppendRanges(q.trusted, list)
	if !ok {
		return invalidf("trusted must list IP addresses or ranges, such as 10.0.0.0/8,::1, got %s", quote(bad))
	}
	q.trusted = trusted
	return nil
}

func (q *query) addAttr(parameter, value string) error {
	name, isAttr := strings.CutPrefix(parameter, "attr.")
	from, ok := parseSource(value)
	switch {
	case !isAttr || name == "":
		return invalidf("unknown parameter %s; want one of "+
			"client, api_key, tier, attr.NAME, cost, deny, hops, trusted, address, paths", quote(parameter))
	case name == address.Attr || name == urlpath.HostAttr:
		return invalidf("%s cannot be given, because forward-auth sets this attribute itself", parameter)
	case !ok:
		return invalidf("%s must be header:NAME or text:VALUE, got %s", quote(parameter), quote(value))
	case len(q.attrs) == maxQueryAttrs:
		return invalidf("attr.NAME may be given at most %d times", maxQueryAttrs)
	}
	q.attrs = append(q.attrs, queryAttr{name, from})
	return nil
}

// parseSource reads header:NAME or text:VALUE.
func parseSource(value string) (_ source, ok bool) {
	if name, ok := strings.CutPrefix(value, "header:"); ok {
		return source{header: http.CanonicalHeaderKey(name)}, isToken(name)
	}
	if text, ok := strings.CutPrefix(value, "text:"); ok {
		return source{text: text}, true
	}
	return source{}, false
}

func integer(name, value string, least, most int64) (int64, error) {
	n, err := strconv.ParseInt(value, 10, 64)
	if err != nil || n < least || n > most {
		return 0, invalidf("%s must be an integer between %d and %d, got %s", name, least, most, quote(value))
	}
	return n, nil
}
