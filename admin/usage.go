package admin

import (
	"net/http"
	"unicode/utf8"

	"github.com/rlserver/rlserver/internal/activity"
	"github.com/rlserver/rlserver/internal/display"
	"github.com/rlserver/rlserver/internal/input"
)

func (s *Server) listUsage(w http.ResponseWriter, r *http.Request) error {
	return s.usagePage(w, r, false)
}

func (s *Server) listPrevious(w http.ResponseWriter, r *http.Request) error {
	return s.usagePage(w, r, true)
}

// usagePage responds with one page of the buckets that the visitor may see: {"usage": [...], "next": "..."}.
// The query parameter from is the next of the previous page, and above is the least percentage of the limit.
func (s *Server) usagePage(w http.ResponseWriter, r *http.Request, previous bool) error {
	query := r.URL.Query()
	var above int64 // in hundredths of a percent
	if text := query.Get("above"); query.Has("above") {
		var err error
		if above, err = input.Percent(text); err != nil {
			return problemf(http.StatusBadRequest, "above %v, got %q", err, text)
		}
	}
	page, err := s.ops.Usage(r.Context(), s.caller(r), r.PathValue("name"), query.Get("from"), previous)
	shown := []activity.Usage{}
	for _, u := range page.Usage {
		if used, limit := u.Listed(); used*10_000 < above*limit {
			continue
		}
		if !utf8.ValidString(u.Bucket) { // JSON would turn different names into the same one
			u.Bucket = display.Readable(u.Bucket)
		}
		shown = append(shown, u)
	}
	return respond(w, activity.UsagePage{Usage: shown, Next: page.Next}, err)
}
