package envoy

import (
	"context"
	"net/http"
	"strings"

	rls "github.com/envoyproxy/go-control-plane/envoy/service/ratelimit/v3"
	"google.golang.org/protobuf/encoding/protojson"

	"github.com/rlserver/rlserver/internal/access"
)

// JSON answers a request in protobuf's JSON form. status is the HTTP status: 200 for OK and 429 for
// OVER_LIMIT. With any other status, reply is nil and err is the reason. The caller has bounded the
// size of body and authenticated user.
func (s *Server) JSON(ctx context.Context, user access.User, body []byte) (status int, reply []byte, err error) {
	reader, ok := s.readers.Get().(*simpleReader)
	if !ok {
		reader = new(simpleReader)
	}
	request := reader.read(body)
	s.readers.Put(reader)
	if request == nil {
		request = new(rls.RateLimitRequest)
		if err := protojson.Unmarshal(body, request); err != nil {
			return http.StatusBadRequest, nil, invalid("body", "%s", protoErrorText(err))
		}
	}
	response, err := s.answer(ctx, user, request)
	if err == nil {
		reply = appendResponse(make([]byte, 0, 192), response)
	}
	return httpStatus(response, err), reply, err
}

// protoErrorText returns the text of a protobuf error without the library's prefix. It cuts the
// text to 200 characters, because it can quote a value of any length.
func protoErrorText(err error) string {
	text := []rune(strings.TrimSpace(strings.TrimPrefix(err.Error(), "proto:")))
	if len(text) > 200 {
		return string(text[:200]) + "..."
	}
	return string(text)
}
