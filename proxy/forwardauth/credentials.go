package forwardauth

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/rlserver/rlserver/decide"
	"github.com/rlserver/rlserver/internal/request/httprate"
	"github.com/rlserver/rlserver/policy"
	"github.com/rlserver/rlserver/proxy/httpresult"
	"github.com/rlserver/rlserver/proxy/token"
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

// ProxyLogin is the header with the proxy's own login, if Authorization is the visitor's.
const ProxyLogin = "X-Proxy-Authorization"

// LoginHeader returns the header in which a proxy with this raw query must log in, or the error that it would get.
func LoginHeader(query string) (string, error) {
	var p Params
	p.reset()
	err := p.ReadQuery(query)
	p.listClaims()
	return p.loginHeader(nil, true), cmp.Or(err, p.check())
}

// loginHeader returns the header with the proxy's login. The parameters choose it, because a visitor may send either.
// Invalid ones fail every request, and the proxy should learn that, whichever header it has used.
func (p *Params) loginHeader(e Envelope, valid bool) string {
	isVisitors := len(p.claims) > 0 || slices.Contains(p.keyHeaders, "Authorization")
	if !valid {
		_, count := e.Header(ProxyLogin)
		isVisitors = count > 0
	}
	if isVisitors {
		return ProxyLogin
	}
	return "Authorization"
}

// listClaims sets p.claims, and gives each source with a claim its place there. The client's is always the first.
func (p *Params) listClaims() {
	p.claims = append(p.claims[:0], p.client.claim)
	add := func(s *source) {
		if s.claim != "" {
			s.place = len(p.claims)
			p.claims = append(p.claims, s.claim)
		}
	}
	add(&p.tier)
	for i := range p.attrs {
		add(&p.attrs[i].source)
	}
	if len(p.claims) == 1 && p.client.claim == "" {
		p.claims = p.claims[:0]
	}
}

// readToken returns the values of c.params.claims, or nil if no token counts. A known API key wins over a token,
// which then gives no tier either. rejection says why a token has failed, and err refuses the request.
func (c *call) readToken(e Envelope, key string) (values []string, rejection, err error) {
	if len(c.params.claims) == 0 {
		return nil, nil, nil
	}
	if c.tokens == nil {
		return nil, nil, mistake{invalidf("jwt:CLAIM needs a node or gateway with --jwks, --jwt-issuer and --jwt-audience")}
	}
	value, _, err := header(e, "Authorization")
	if value == "" {
		return nil, nil, err
	}
	if key != "" {
		if holder, err := c.holderOf(key); holder != "" || err != nil {
			return nil, nil, nil // the engine refuses the keys of two clients
		}
	}
	values, rejection = c.tokens.Claims(value, c.params.claims)
	switch {
	case errors.Is(rejection, token.ErrSeveral):
		return nil, nil, invalidf("%v", rejection)
	case values == nil:
		return nil, cmp.Or(rejection, token.ErrMalformed), nil
	}
	return values, nil, nil
}

// whyNoUser tells rlserver verify the cause, in case its token has given no client. rejection is that of readToken.
func (c *call) whyNoUser(e Envelope, rejection error) string {
	if c.params.client.claim == "" {
		return "The proxy does not ask for it. Its check needs client=jwt:sub, which rlserver init writes if it gets --jwks."
	}
	if value, _ := e.Header("Authorization"); !strings.HasPrefix(value, "Bearer ") {
		return "The visitor's Authorization does not reach rlserver. The proxy does not send it, or something removes it before the check."
	}
	if rejection != nil {
		return fmt.Sprintf("rlserver rejects the token, because %.300s.", rejection)
	}
	return "The request also has a known API key, which wins over a token."
}
