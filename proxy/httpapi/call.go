package httpapi

import (
	"bytes"
	"encoding/json/jsontext"
	"errors"
	"io"
	"net/http"
	"os"

	"github.com/rlserver/rlserver/decide"
	"github.com/rlserver/rlserver/proxy/httpresult"
)

// call is the state of one request. Calls are reused, so that a decision allocates next to nothing.
type call struct {
	peer       string
	remoteAddr func() string // returns peer

	limited  io.LimitedReader
	body     bytes.Buffer
	bodyRead bool // the whole body has arrived
	decoder  jsontext.Decoder
	texts    []byte // backing array of the byte slices in req
	reply    []byte

	envelope envelope // of forward-auth

	req   decide.Request
	given decide.FieldSet // the fields of a JSON request that are present and not empty
}

// maxPooled is the size in bytes of the largest buffer that is reused.
const maxPooled = 16 << 10

// reset empties c, and reports whether its buffers are small enough to keep.
func (c *call) reset() bool {
	c.body.Reset()
	c.req.Reset()
	c.limited.R, c.bodyRead = nil, false
	c.envelope = envelope{}
	c.texts, c.given = c.texts[:0], 0
	return max(c.body.Cap(), cap(c.texts)) <= maxPooled
}

// readBody reads r's body into c.body.
func (c *call) readBody(r *http.Request) error {
	var err error
	if r.ContentLength <= maxBody {
		c.limited = io.LimitedReader{R: r.Body, N: maxBody + 1}
		_, err = c.body.ReadFrom(&c.limited)
	}
	switch {
	case r.ContentLength > maxBody || c.body.Len() > maxBody:
		return httpresult.Errorf(http.StatusRequestEntityTooLarge, "the body must be at most %d bytes", maxBody)
	case errors.Is(err, os.ErrDeadlineExceeded):
		return httpresult.Errorf(http.StatusRequestTimeout, "the body did not arrive within --command-timeout")
	case err != nil:
		return invalidf("cannot read the body: %v", err)
	}
	c.bodyRead = true
	return nil
}

func invalidf(format string, a ...any) error {
	return httpresult.Errorf(http.StatusBadRequest, format, a...)
}

// quote formats a client's text for an error message.
func quote(text string) string { return decide.Quote([]byte(text)) }
