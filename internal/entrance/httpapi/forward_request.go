package httpapi

import (
	"cmp"
	"errors"
	"net/http"

	"github.com/rlserver/rlserver/internal/decide"
	"github.com/rlserver/rlserver/internal/request/urlpath"
	"github.com/rlserver/rlserver/limit"
)

// The headers in which a proxy describes the visitor's request.
const (
	forwardedFor    = "X-Forwarded-For"
	forwardedHost   = "X-Forwarded-Host"
	forwardedMethod = "X-Forwarded-Method"
	forwardedURI    = "X-Forwarded-Uri"
)

// describeVisitor fills c.req.About with the visitor's request, as the proxy reports it in r's headers.
func (c *call) describeVisitor(r *http.Request) error {
	q := &c.query
	endpointErr := c.setEndpoint(r)
	host, _, hostErr := header(r, forwardedHost)
	client, _, clientErr := q.client.value(r)
	tier, _, tierErr := q.tier.value(r)
	key, _, keyErr := source{header: q.keyHeader}.value(r)
	addr, addrErr := q.visitorAddress(r, client == "" && clientErr == nil)
	if err := cmp.Or(addrErr, endpointErr, hostErr, clientErr, tierErr, keyErr); err != nil {
		return err
	}
	c.req.SetVisitor(&decide.Visitor{
		Address: addr, Client: client, Tier: tier, Host: host, APIKey: key, MaxKey: c.maxKey,
		// Otherwise a visitor could get a customer's plan by sending the name without the key.
		Unverified: q.keyHeader != "" && q.client.header != "",
	}, c.keep)
	for _, attr := range q.attrs {
		value, found, err := attr.value(r)
		if err != nil {
			return err
		}
		if found {
			c.req.AddVisitorAttr(attr.name, value, c.keep)
		}
	}
	return nil
}

func (s source) value(r *http.Request) (value string, found bool, err error) {
	if s.header == "" {
		return s.text, true, nil
	}
	return header(r, s.header)
}

// header returns the value of a header, given its canonical name. A repeated header is an error,
// because the application might use another of its values than the limit did.
func header(r *http.Request, name string) (value string, found bool, err error) {
	if name == "Host" { // net/http removes it from r.Header
		return r.Host, r.Host != "", nil
	}
	switch values := r.Header[name]; len(values) {
	case 0:
		return "", false, nil
	case 1:
		return values[0], true, nil
	}
	return "", false, invalidf("the header %s is sent more than once", name)
}

// setEndpoint sets the endpoint from the visitor's method and target.
func (c *call) setEndpoint(r *http.Request) error {
	method, _, methodErr := header(r, forwardedMethod)
	uri, _, uriErr := header(r, forwardedURI)
	if err := cmp.Or(methodErr, uriErr); err != nil {
		return err
	}
	if !urlpath.IsMethod(method) {
		return invalidf("X-Forwarded-Method must hold the visitor's method, got %s", quote(method))
	}
	err := c.req.SetTarget(method, uri, c.query.loosePaths)
	if long, ok := errors.AsType[*decide.LongTargetError](err); ok {
		return errorf(http.StatusRequestURITooLong, "X-Forwarded-Uri: %v", long)
	}
	if bad, ok := errors.AsType[*limit.ArgError](err); ok {
		return invalidf("X-Forwarded-Uri %s", bad.Msg)
	}
	return err
}
