package httpapi

import (
	"net/http"

	"github.com/rlserver/rlserver/decide"
	"github.com/rlserver/rlserver/proxy/httpresult"
)

func invalidf(format string, a ...any) error {
	return httpresult.Errorf(http.StatusBadRequest, format, a...)
}

// quote formats a client's text for an error message.
func quote(text string) string { return decide.Quote([]byte(text)) }
