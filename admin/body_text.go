package admin

import (
	"bytes"
	"net/http"

	"github.com/rlserver/rlserver/internal/base/input"
	"github.com/rlserver/rlserver/internal/base/yield"
)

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
