package forwardauth

import (
	"maps"
	"net/url"
	"slices"
	"strings"
)

// ReadQuery reads the parameters from the raw query of an HTTP request.
func (p *Params) ReadQuery(raw string) error {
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
		if err := p.add(name, value); err != nil {
			return err
		}
	}
	if !p.has("client") {
		return invalidf("missing parameter: client, which must be address, header:NAME, jwt:CLAIM or text:VALUE")
	}
	return nil
}

// ReadExtensions reads the parameters from the context_extensions of ext_authz. Some products cannot send
// any. So the client defaults to the address, and the API key, unless a header or a text names the client, to both
// of the usual headers.
func (p *Params) ReadExtensions(extensions map[string]string) error {
	for _, name := range slices.Sorted(maps.Keys(extensions)) {
		if err := p.add(name, extensions[name]); err != nil {
			return err
		}
	}
	keyMayWin := p.clientIsAddress() || p.client.claim != ""
	if keyMayWin && len(p.keyHeaders) == 0 {
		p.keyHeaders = append(p.keyHeaders, "X-Api-Key", "Authorization")
	}
	return nil
}
