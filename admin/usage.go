package admin

import (
	"bytes"
	"encoding/json"
	"net/http"
	"strings"
	"unicode/utf8"

	"github.com/rlserver/rlserver/internal/base/input"
	"github.com/rlserver/rlserver/internal/base/yamldoc"
	"github.com/rlserver/rlserver/internal/base/yield"
	"github.com/rlserver/rlserver/ops"
	"github.com/rlserver/rlserver/ops/adminapi"
	"github.com/rlserver/rlserver/report/display"
)

// listUsage responds with one page of the buckets that the visitor may see: {"usage": [...], "next": "..."}.
// The query parameter from is the next of the previous page, and above is the least percentage of the limit.
func (s *Server) listUsage(w http.ResponseWriter, r *http.Request) error {
	query, previous := r.URL.Query(), strings.HasSuffix(r.Pattern, "/previous")
	var above int64 // in hundredths of a percent
	if text := query.Get("above"); query.Has("above") {
		var err error
		if above, err = input.Percent(text); err != nil {
			return problemf(http.StatusBadRequest, "above %v, got %q", err, text)
		}
	}
	incomplete, err := boolParameter(r, adminapi.IncompleteParameter)
	if err != nil {
		return err
	}
	q := ops.UsageQuery{Name: r.PathValue("name"), From: query.Get("from"), Previous: previous, Incomplete: incomplete}
	page, err := s.ops.Usage(r.Context(), s.caller(r), q)
	if err != nil {
		return err
	}
	var slice yield.Slice
	shown := bytes.NewBufferString(`{"usage":[`)
	shown.Grow(128 * len(page.Usage))
	rows, comma := json.NewEncoder(shown), ""
	for i := range page.Usage {
		slice.Check()
		u := &page.Usage[i]
		if used, limit := u.Listed(); used*10_000 < above*limit {
			continue
		}
		if !utf8.ValidString(u.Bucket) { // JSON would turn different names into the same one
			u.Bucket = display.Readable(u.Bucket)
		}
		shown.WriteString(comma)
		_ = rows.Encode(u) // strings and integers cannot fail
		shown.Truncate(shown.Len() - len("\n"))
		comma = ","
	}
	text := append(shown.Bytes(), ']')
	if page.Next != "" {
		text = yamldoc.AppendJSONString(append(text, `,"next":`...), page.Next)
	}
	if page.Warning != "" {
		text = yamldoc.AppendJSONString(append(text, `,"warning":`...), page.Warning)
	}
	writeJSON(w, http.StatusOK, append(text, '}'))
	return nil
}
