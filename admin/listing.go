package admin

import (
	"net/http"

	"github.com/rlserver/rlserver/internal/base/input"
	"github.com/rlserver/rlserver/internal/base/yamldoc"
)

// listing is one page of a list that is sorted by name: {"field": [...], "next": "..."}.
type listing struct {
	text     []byte
	n, count int64  // items so far, and at most
	next     string // the first name of the next page
}

// newListing begins a page. The query parameter count is its size, which may be up to most.
func newListing(r *http.Request, field string, most int64) (*listing, error) {
	count, err := countParameter(r, defaultListed, most)
	return &listing{text: []byte(`{"` + field + `": [`), count: count}, err
}

// countParameter returns the query parameter count, or usual if there is none.
func countParameter(r *http.Request, usual, most int64) (int64, error) {
	text := r.FormValue("count")
	if text == "" {
		return usual, nil
	}
	count, err := input.Int(text)
	if err != nil || count < 1 || count > most {
		return 0, problemf(http.StatusBadRequest, "count must be 1 to %d, got %q", most, text)
	}
	return count, nil
}

// add adds an item, or reports false if the page is full.
func (l *listing) add(name string, appendJSON func([]byte) []byte) bool {
	if l.n == l.count || len(l.text) > maxListedSize {
		l.next = name
		return false
	}
	if l.n > 0 {
		l.text = append(l.text, ',')
	}
	l.text = appendJSON(append(l.text, '\n'))
	l.n++
	return true
}

func (l *listing) write(w http.ResponseWriter) {
	text := append(l.text, "\n]"...)
	if l.next != "" {
		text = yamldoc.AppendJSONString(append(text, `, "next": `...), l.next)
	}
	writeJSON(w, http.StatusOK, append(text, '}'))
}
