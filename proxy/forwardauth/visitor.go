package forwardauth

import (
	"cmp"
	"errors"
	"net/http"
	"slices"
	"strings"

	"github.com/rlserver/rlserver/decide"
	"github.com/rlserver/rlserver/internal/request/urlpath"
	"github.com/rlserver/rlserver/limit"
	"github.com/rlserver/rlserver/proxy/httpresult"
	"github.com/rlserver/rlserver/proxy/token"
)

// The headers in which a proxy describes the visitor's request.
const (
	ForwardedFor    = "X-Forwarded-For"
	ForwardedHost   = "X-Forwarded-Host"
	ForwardedMethod = "X-Forwarded-Method"
	ForwardedURI    = "X-Forwarded-Uri"
)

// call is the state of one request. Calls are reused, so that a decision allocates next to nothing.
type call struct {
	engine *decide.Engine
	maxKey int // the engine's
	tokens *token.Verifier

	params Params
	req    decide.Request
	texts  []byte // backing array of the byte slices in req
}

// maxPooled is the size in bytes of the largest buffer that is reused.
const maxPooled = 16 << 10

// reset empties c's request, and reports whether its buffer is small enough to keep.
func (c *call) reset() bool {
	c.req.Reset()
	c.texts = c.texts[:0]
	return cap(c.texts) <= maxPooled
}

// keep copies text into c's memory.
func (c *call) keep(text string) []byte {
	from := len(c.texts)
	c.texts = append(c.texts, text...)
	return slices.Clip(c.texts[from:])
}

// readParams fills c.params.
func (c *call) readParams(e Envelope) error {
	c.params.reset()
	if err := e.ReadParams(&c.params); err != nil {
		return err
	}
	c.params.listClaims()
	return c.params.check()
}

// describeVisitor fills c.req.About with the visitor's request, as the proxy reports it in e's headers.
func (c *call) describeVisitor(e Envelope) error {
	p := &c.params
	endpointErr := c.setEndpoint(e)
	host, _, hostErr := header(e, ForwardedHost)
	key, keyErr := c.apiKey(e)
	claims, rejection, tokenErr := c.readToken(e, key)
	if claims != nil {
		key = "" // no record has it
	}
	client, _, clientErr := p.client.value(e, claims)
	tier, _, tierErr := p.tier.value(e, claims)
	addr, addrErr := c.visitorAddress(e, client == "" && clientErr == nil)
	if err := cmp.Or(addrErr, endpointErr, hostErr, clientErr, tierErr, keyErr, tokenErr); err != nil {
		return err
	}
	c.req.SetVisitor(&decide.Visitor{
		Address: addr, Client: client, Tier: tier, Host: host, APIKey: key, MaxKey: c.maxKey,
		// Otherwise a visitor could get a customer's plan by sending the name without the key.
		Unverified: len(p.keyHeaders) > 0 && p.client.header != "",
	}, c.keep)
	if c.req.IsVerification() {
		c.req.AddVisitorAttr(decide.ProxyAttr, "parameters: "+strings.Join(p.names, " "), c.keep)
		c.req.AddVisitorAttr(decide.VerdictAttr, c.whyNoUser(e, rejection), c.keep)
	}
	if client != "" {
		c.req.NoteSource("client", p.client.name())
	}
	c.req.NoteSource("tier", p.tier.name())
	for _, attr := range p.attrs {
		c.req.NoteSource(attr.name, attr.source.name())
		value, found, err := attr.value(e, claims)
		if err != nil {
			return err
		}
		if found {
			c.req.AddVisitorAttr(attr.name, value, c.keep)
		}
	}
	return nil
}

// name returns the name of the header or the claim, or "" for a fixed text.
func (s source) name() string { return cmp.Or(s.header, s.claim) }

// value takes the result of readToken.
func (s source) value(e Envelope, claims []string) (value string, found bool, err error) {
	switch {
	case s.header != "":
		return header(e, s.header)
	case s.claim == "":
		return s.text, true, nil
	case claims == nil:
		return "", false, nil
	}
	return claims[s.place], claims[s.place] != "", nil
}

// header returns the value of a header, given its canonical name. A repeated header is an error,
// because the application might use another of its values than the limit did.
func header(e Envelope, name string) (value string, found bool, err error) {
	value, count := e.Header(name)
	if count > 1 {
		return "", false, invalidf("the header %s is sent more than once", name)
	}
	return value, count == 1, nil
}

// setEndpoint sets the endpoint from the visitor's method and target.
func (c *call) setEndpoint(e Envelope) error {
	method, hasMethod, methodErr := header(e, ForwardedMethod)
	uri, hasURI, uriErr := header(e, ForwardedURI)
	if err := cmp.Or(methodErr, uriErr); err != nil {
		return err
	}
	if !urlpath.IsMethod(method) {
		return mistakeIf(!hasMethod, invalidf("X-Forwarded-Method must hold the visitor's method, got %s", quote(method)))
	}
	err := c.req.SetTarget(method, uri, c.params.loosePaths)
	if long, ok := errors.AsType[*decide.LongTargetError](err); ok {
		return httpresult.Errorf(http.StatusRequestURITooLong, "X-Forwarded-Uri: %v", long)
	}
	if bad, ok := errors.AsType[*limit.ArgError](err); ok {
		return mistakeIf(!hasURI, invalidf("X-Forwarded-Uri %s", bad.Msg))
	}
	return err
}
