package forwardauth

import (
	"net/http"

	"github.com/rlserver/rlserver/decide"
	"github.com/rlserver/rlserver/proxy/httpresult"
)

// mistake is an error that the proxy's configuration or a policy has caused, and that no visitor can cause alone.
type mistake struct{ error }

// Unwrap lets httpresult.StatusOf find the status.
func (m mistake) Unwrap() error { return m.error }

func mistakeIf(isMistake bool, err error) error {
	if isMistake {
		return mistake{err}
	}
	return err
}

func invalidf(format string, a ...any) error {
	return httpresult.Errorf(http.StatusBadRequest, format, a...)
}

// quote formats a proxy's or visitor's text for an error message.
func quote(text string) string { return decide.Quote([]byte(text)) }
