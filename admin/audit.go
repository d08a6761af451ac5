package admin

import (
	"errors"
	"fmt"
	"net/http"
	"strings"

	"github.com/rlserver/rlserver/internal/display"
)

// audit logs a change that r asked for, with its user and address. err is nil if the change was made.
// action is a constant, such as "block". attrs are pairs as for slog, and must not hold an API key.
func (s *Server) audit(r *http.Request, action string, err error, attrs ...any) {
	log := s.cfg.Log.With("action", action, "user", s.userName(r), "addr", r.RemoteAddr).With(attrs...)
	// The attribute audit exempts a message from the limit on repeated messages.
	if err != nil {
		log.Warn("a change through the admin server failed", "err", err, "audit", true)
		return
	}
	log.Warn("a change was made through the admin server", "audit", true)
}

// userName returns the name of the authenticated user of r.
func (s *Server) userName(r *http.Request) string {
	if user, _, ok := r.BasicAuth(); ok && s.cfg.Access != nil {
		return display.Readable(user)
	}
	return "default"
}

// auditEntry is what the handler of a change tells the log about it.
type auditEntry struct {
	dryRun bool // nothing is logged
	attrs  []any
}

func (e *auditEntry) add(attrs ...any) { e.attrs = append(e.attrs, attrs...) }

// addNames adds the first names of a list, and how many more it has. It adds nothing for an empty list.
func (e *auditEntry) addNames(key string, names []string) {
	const most = 20
	if len(names) == 0 {
		return
	}
	text := display.Readable(strings.Join(names[:min(len(names), most)], ", "))
	if len(names) > most {
		text += fmt.Sprintf(" and %d more", len(names)-most)
	}
	e.add(key, text)
}

// addDiff adds what the replacement of a set changes.
func (e *auditEntry) addDiff(added, changed, deleted []string) {
	e.add("changes", len(added)+len(changed)+len(deleted))
	e.addNames("added", added)
	e.addNames("changed", changed)
	e.addNames("deleted", deleted)
}

// changeHandler is an apiHandler that may change something.
type changeHandler func(w http.ResponseWriter, r *http.Request, entry *auditEntry) error

// audited returns a handler that runs change and logs its outcome.
func (s *Server) audited(action string, change changeHandler) apiHandler {
	return func(w http.ResponseWriter, r *http.Request) error {
		var entry auditEntry
		err := change(w, r, &entry)
		switch {
		case entry.dryRun:
		case err != nil && statusOf(err) == http.StatusBadRequest:
			// err may quote the body, and a policy or a rule for Envoy can match an API key.
			s.audit(r, action, errors.New("the request is invalid"), entry.attrs...)
		default:
			s.audit(r, action, err, entry.attrs...)
		}
		return err
	}
}
