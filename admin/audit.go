package admin

import "net/http"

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
