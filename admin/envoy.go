package admin

import (
	"net/http"

	"github.com/rlserver/rlserver/ops"
	"github.com/rlserver/rlserver/policy/envoyconfig"
)

const envoyPath = "/v1/envoy"

// exportDomains responds with the YAML documents of all domains, which PUT accepts. If the node cannot
// reach a majority, it responds with its own copy, which it also uses for decisions.
func (s *Server) exportDomains(w http.ResponseWriter, r *http.Request) error {
	set, err := ops.Wait(r.Context(), s.ops.Domains.Latest)
	if err != nil {
		set = s.ops.Domains.View()
	}
	writeBody(w, http.StatusOK, envoyconfig.MediaType, []byte(set.Text()))
	return nil
}

// applyDomains replaces all domains, and responds with the names of those that were added, changed and
// deleted, and with warnings. It has the query parameters of applyPolicies.
func (s *Server) applyDomains(w http.ResponseWriter, r *http.Request) error {
	put, err := s.readReplacement(w, r, ops.ApplyDomains, envoyconfig.MaxBytes)
	if err != nil {
		return err
	}
	c, err := s.ops.ApplyDomains(r.Context(), s.caller(r), put)
	return respond(w, map[string][]string{
		"added": notNull(c.Added), "changed": notNull(c.Changed), "deleted": notNull(c.Deleted),
		"warnings": notNull(c.Warnings),
	}, err)
}
