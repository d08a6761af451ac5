package admin

import (
	"bytes"
	"net/http"
	"time"

	"github.com/rlserver/rlserver/internal/base/input"
	"github.com/rlserver/rlserver/internal/base/yield"
)

const largeBody = 64 << 10 // bytes

// inTurn runs one request with a large or chunked body at a time, because reading it takes a multiple of its size.
func (s *Server) inTurn(handle apiHandler) apiHandler {
	return func(w http.ResponseWriter, r *http.Request) error {
		if r.ContentLength >= 0 && r.ContentLength <= largeBody {
			return handle(w, r)
		}
		s.turn <- struct{}{}
		defer func() { <-s.turn }()
		deadline := time.Now().Add(readTimeout)                     //nolint:forbidigo // a socket needs the real time
		_ = http.NewResponseController(w).SetReadDeadline(deadline) // fails only if the client has disconnected
		return handle(w, r)
	}
}

// readText is readBody for a parser that takes only UTF-8 without a byte order mark.
func (s *Server) readText(w http.ResponseWriter, r *http.Request, maxBytes int64) ([]byte, error) {
	body, err := s.readBody(w, r, maxBytes)
	if err != nil {
		return nil, err
	}
	text, err := yield.ReadAll(input.NewReader(bytes.NewReader(body)), len(body))
	if err != nil {
		return nil, problemf(http.StatusBadRequest, "the body cannot be read: %w", err)
	}
	return text, nil
}
