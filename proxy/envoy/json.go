package envoy

import (
	"bytes"
	"context"
	"encoding/json/jsontext"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"

	rls "github.com/envoyproxy/go-control-plane/envoy/service/ratelimit/v3"
	"google.golang.org/protobuf/encoding/protojson"

	"github.com/rlserver/rlserver/internal/base/input"
	"github.com/rlserver/rlserver/proxy/access"
)

// jsonRoute is the name under which the HTTP listener counts the replies of JSON.
const jsonRoute = "envoy-json"

// JSON answers a request in protobuf's JSON form. size is the length of body, or -1 if it is unknown.
// status is the HTTP status: 200 for OK and 429 for OVER_LIMIT. With any other status, reply is nil
// and err is the reason. The caller has authenticated user.
func (s *Server) JSON(ctx context.Context, user access.User, body io.Reader, size int64) (status int, reply []byte, err error) {
	response, err := denyExcessive(s.answerJSON(ctx, user, body, size))
	if err == nil {
		reply, err = encodeJSON(response)
	}
	return httpStatus(response, err), reply, err
}

// encodeJSON returns a response in protobuf's JSON form. It removes the spaces between tokens, because
// protojson varies them from build to build.
func encodeJSON(response *rls.RateLimitResponse) ([]byte, error) {
	text, err := protojson.Marshal(response)
	if err != nil {
		return nil, err
	}
	reply := jsontext.Value(text)
	if err := reply.Compact(); err != nil {
		return nil, err
	}
	return reply, nil
}

func (s *Server) answerJSON(ctx context.Context, user access.User, body io.Reader, size int64) (*rls.RateLimitResponse, error) {
	m := s.newMessage()
	defer s.release(m)
	switch err := s.read(ctx, m, body, size); {
	case errors.Is(err, errExcessive), errors.Is(err, errTooLarge):
		return nil, err
	case errors.Is(err, os.ErrDeadlineExceeded):
		return nil, fmt.Errorf("the body did not arrive within --command-timeout: %w", os.ErrDeadlineExceeded)
	case err != nil:
		return nil, invalid("body", "cannot be read: %v", err)
	}
	request, err := m.decodeJSON()
	if err != nil {
		return nil, err
	}
	return s.answer(ctx, jsonRoute, user, request)
}

// decodeJSON decodes a request in protobuf's JSON form.
func (m *message) decodeJSON() (*rls.RateLimitRequest, error) {
	body := jsontext.Value(m.Bytes())
	if input.HasMark(body) {
		var err error
		if body, err = input.Decode(body); err != nil {
			return nil, invalid("body", "%v", err)
		}
	}
	if err := checkObjects(body); err != nil {
		return nil, err
	}
	request := new(rls.RateLimitRequest)
	err := protojson.Unmarshal(body, request)
	if err == nil {
		return request, nil
	}
	// A visitor's header need not be UTF-8. Format replaces such bytes by U+FFFD.
	if body.Format(jsontext.AllowInvalidUTF8(true)) == nil && protojson.Unmarshal(body, request) == nil {
		return request, nil
	}
	return nil, invalid("body", "%s", protoErrorText(err))
}

// checkObjects returns errExcessive if the request in body contains over maxParts objects.
func checkObjects(body []byte) error {
	if bytes.Count(body, []byte("{")) <= maxParts {
		return nil
	}
	decoder := jsontext.NewDecoder(bytes.NewBuffer(body), jsontext.AllowInvalidUTF8(true), jsontext.AllowDuplicateNames(true))
	for objects := -1; objects <= maxParts; { // the request itself does not count
		switch token, err := decoder.ReadToken(); {
		case errors.Is(err, io.EOF):
			return nil
		case err != nil:
			return invalid("body", "%s", shorten(err.Error()))
		case token.Kind() == '{':
			objects++
		}
	}
	return errExcessive
}

// protoErrorText returns the text of a protobuf error without the library's prefix. It shortens the
// text, because it can quote a value of any length.
func protoErrorText(err error) string {
	return shorten(strings.TrimSpace(strings.TrimPrefix(err.Error(), "proto:")))
}

// shorten cuts text to 200 characters.
func shorten(text string) string {
	if short := fmt.Sprintf("%.200s", text); len(short) < len(text) {
		return short + "..."
	}
	return text
}
