package admin

import (
	"fmt"
	"net/http"
	"strconv"
	"strings"
	"time"

	"github.com/rlserver/rlserver/internal/input"
	"github.com/rlserver/rlserver/policy"
)

// clientPath is the prefix of the routes to which the status page posts its forms.
const clientPath = "/client/"

const (
	maxFormBody = 1 << 10              // bytes
	maxBlock    = 365 * 24 * time.Hour // longest block that the status page makes
)

// action changes a client. It returns the number of changed policies or buckets, and attributes for
// the server log.
type action func(r *http.Request, about *policy.Request) (changed int64, logged []any, err error)

// actionRoutes registers the status page's forms, and the route that asks for an admin's password.
func (p *page) actionRoutes(mux *http.ServeMux) {
	s := p.server
	for name, do := range map[string]action{"block": s.blockAction, "unblock": s.unblockAction, "reset": s.resetAction} {
		mux.Handle("POST "+clientPath+name, s.requireRole(RoleAdmin, p.post(name, do)))
	}
	mux.HandleFunc("/login", func(w http.ResponseWriter, r *http.Request) {
		// A browser asks for another password only after a 401, so a reader must not get 403 here.
		if visitor, hasCredentials := s.permissions(r); visitor.Role < RoleAdmin {
			s.challenge(w, r, hasCredentials && visitor.Role == RoleNobody, "the name and password of a user with @admin are required")
			return
		}
		http.Redirect(w, r, searchOf(r).url("/"), http.StatusSeeOther)
	})
}

// managesClients reports whether the status page can explain, block and reset clients.
func (s *Server) managesClients() bool { return s.cfg.Policies != nil && s.cfg.Clients != nil }

// postsForm reports whether r is a POST to one of the status page's forms.
func (s *Server) postsForm(r *http.Request) bool {
	return s.managesClients() && r.Method == http.MethodPost && strings.HasPrefix(r.URL.Path, clientPath)
}

// post returns a handler that runs and logs an action. After a success it redirects to the client's
// page, so that a reload does not repeat the action.
func (p *page) post(name string, do action) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		r.Body = http.MaxBytesReader(w, r.Body, maxFormBody)
		q := searchOf(r)
		var (
			changed int64
			logged  []any
		)
		about, err := q.request(visitorOf(r))
		client := q.Client
		if err == nil {
			client = string(about.Client)
			changed, logged, err = do(r, about)
		}
		// The attribute audit exempts a message from the limit on repeated messages.
		log := p.server.cfg.Log.With("action", name, "client", readable(client), "user", p.server.userName(r), "addr", r.RemoteAddr).With(logged...)
		if err != nil {
			log.Warn("a change on the status page failed", "err", err, "audit", true)
			p.render(w, r, "page.html", fmt.Errorf("%s failed: %w", name, err))
			return
		}
		log.Warn("a client was changed on the status page", "audit", true)
		http.Redirect(w, r, q.url("/", "done", name, "n", strconv.FormatInt(changed, 10)), http.StatusSeeOther)
	}
}

// userName returns the name of the authenticated user of r.
func (s *Server) userName(r *http.Request) string {
	if user, _, ok := r.BasicAuth(); ok && s.cfg.Access != nil {
		return readable(user)
	}
	return "default"
}

func (s *Server) blockAction(r *http.Request, about *policy.Request) (changed int64, logged []any, err error) {
	text := r.PostFormValue("for")
	length, err := input.Duration(text)
	if err != nil || length < time.Second || length > maxBlock {
		return 0, nil, problemf(http.StatusBadRequest, "the duration must be 1s to 365d, such as 15m or 2h; got %q", text)
	}
	end := time.Unix(0, s.cfg.Now()).Add(length).Truncate(time.Millisecond).UnixNano()
	return 1, []any{"until", formatTime(end)}, s.block(r.Context(), string(about.Client), end)
}

func (s *Server) unblockAction(r *http.Request, about *policy.Request) (changed int64, logged []any, err error) {
	deleted, err := s.unblock(r.Context(), about)
	return int64(len(deleted)), []any{"deleted", deleted}, err
}

func (s *Server) resetAction(r *http.Request, about *policy.Request) (changed int64, logged []any, err error) {
	changed, err = s.cfg.Clients.ResetClient(r.Context(), about)
	return changed, []any{"buckets", changed}, err
}

// resultOf describes the action that redirected to r, or returns "". Anyone can write a link, so the
// query only selects among fixed texts.
func resultOf(r *http.Request, panel *clientPanel) string {
	q := r.URL.Query()
	n, _ := strconv.ParseUint(q.Get("n"), 10, 32) // 0 if it is not a number
	switch done := q.Get("done"); {
	case done == "block" && panel.liftedBy != "":
		return fmt.Sprintf("The block was stored, but has no effect here: the exemption %s lifts its scope.", panel.liftedBy)
	case done == "block":
		return "The block was stored."
	case done == "unblock" && panel.sharedBlock != "":
		return fmt.Sprintf("Blocks removed: %d. The policy %s still blocks this client. "+
			"It also applies to others, so it was not removed.", n, panel.sharedBlock)
	case done == "unblock" && n == 0:
		return "No block names only this client, so nothing was removed."
	case done == "unblock":
		return fmt.Sprintf("Blocks removed: %d. If a limit or a penalty still denies the client, reset it.", n)
	case done == "reset" && n == 0:
		return "The client's own buckets were full already. A reset does not end a block."
	case done == "reset":
		return fmt.Sprintf("Buckets reset: %d. A reset does not end a block.", n)
	}
	return ""
}
