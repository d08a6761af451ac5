package forwardauth

import (
	"cmp"
	"strings"

	"github.com/rlserver/rlserver/decide"
	"github.com/rlserver/rlserver/internal/request/httprate"
	"github.com/rlserver/rlserver/policy"
	"github.com/rlserver/rlserver/proxy/httpresult"
)

// setKeyHeader reads the parameter api_key. No error quotes a value that may be a key.
func (p *Params) setKeyHeader(value string) error {
	from, ok := parseSource(value)
	if !ok || from.header == "" {
		return invalidf("api_key must be header:NAME, such as header:X-Api-Key")
	}
	p.keyHeaders = append(p.keyHeaders, from.header)
	return nil
}

// checkKeyHeader refuses a second use of a header that holds the API key. Other values appear in
// bucket keys, logs and error messages.
func (p *Params) checkKeyHeader(header string) error {
	var other string
	switch header {
	case p.client.header:
		other = "client"
	case p.tier.header:
		other = "tier"
	case p.addressHeader:
		other = "address"
	case ForwardedFor, ForwardedHost, ForwardedMethod, ForwardedURI:
		other = "forward-auth itself"
	}
	for _, attr := range p.attrs {
		if attr.header == header {
			other = quote("attr." + attr.name)
		}
	}
	if other == "" {
		return nil
	}
	return invalidf("api_key and %s cannot both read the header %s, which holds a secret", other, header)
}

// apiKey returns the value of the header with the API key. Of two headers, the application may prefer either.
// So the one with a client's key counts, and the keys of two clients are refused.
func (c *call) apiKey(e Envelope) (chosen string, _ error) {
	for _, name := range c.params.keyHeaders {
		value, _, err := header(e, name)
		if err != nil {
			return "", err
		}
		if chosen == "" || value == "" {
			chosen = cmp.Or(chosen, value)
			continue
		}
		first, firstErr := c.holderOf(chosen)
		second, secondErr := c.holderOf(value)
		switch err := cmp.Or(firstErr, secondErr); {
		case err != nil:
			return "", httpresult.WithFieldNames(err)
		case first == "":
			chosen = value
		case second != "" && second != first:
			return "", invalidf("the headers %s have the keys of two clients", strings.Join(c.params.keyHeaders, " and "))
		}
	}
	return chosen, nil
}

// holderOf returns the client whose API key is in a header's value, or "".
func (c *call) holderOf(value string) (string, error) {
	about := policy.Request{APIKey: c.keep(httprate.APIKey(value))}
	_, err := decide.Identify(c.engine.Policies(), &about)
	return string(about.Client), err
}
