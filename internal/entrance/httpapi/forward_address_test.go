package httpapi

import (
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

func TestWarningWithoutAddress(t *testing.T) {
	for needs, want := range map[string]int{
		"per: address":                2,
		"attr: {address: 10.0.0.0/8}": 2,
		"per: address, mode: off":     0,
		"per: client":                 0,
	} {
		synctest.Test(t, func(t *testing.T) {
			s := serverWith(t, "name: networks, limit: 100, window: 1h, "+needs)
			ask := func(from string) {
				w := s.do(forwardRequest("client=header:Key", visitor("GET", "/", "Key: k", "X-Forwarded-For: "+from)...))
				if w.Code != http.StatusOK {
					t.Errorf("%s, from %s: got %s", needs, from, summary(w))
				}
			}
			for _, from := range []string{"192.0.2.7", "192.0.2.7", "unix:", "unix:", "unix:"} {
				ask(from)
				<-time.After(40 * time.Second) // on synctest's clock
			}
			if got := strings.Count(s.log.String(), "policy=networks"); got != want {
				t.Errorf("%s: got %d warnings, want %d:\n%s", needs, got, want, &s.log)
			}
		})
	}
}
