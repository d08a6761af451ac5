package admin

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"

	"github.com/rlserver/rlserver/internal/envoyconfig"
)

const envoyPath = "/v1/envoy"

// envoyHandlers serves the domains that configure the answers to Envoy's rate limit calls.
type envoyHandlers struct {
	policies policyHandlers
	domains  envoyconfig.Store
}

// export responds with the YAML documents of all domains, which apply accepts. If the node cannot
// reach a majority, it responds with its own copy, which it also uses for decisions.
func (h envoyHandlers) export(w http.ResponseWriter, r *http.Request) error {
	set, err := wait(r.Context(), h.domains.Latest)
	if err != nil {
		set = h.domains.View()
	}
	w.Header().Set("Content-Type", envoyconfig.MediaType)
	_, _ = io.WriteString(w, set.Text()) // fails only if the client has disconnected
	return nil
}

// apply replaces all domains, and responds with the names of those that were added, changed and
// deleted, and with warnings. It has the query parameters of policyHandlers.replace.
func (h envoyHandlers) apply(w http.ResponseWriter, r *http.Request, entry *auditEntry) error {
	put, err := h.policies.readReplacement(w, r, envoyconfig.MaxBytes)
	entry.dryRun = put.dryRun
	if err != nil {
		return err
	}
	domains, warnings, err := envoyconfig.Parse(put.body, h.policies.Bounds())
	if err != nil {
		return problemf(http.StatusBadRequest, "%w", err)
	}
	latest, err := wait(r.Context(), h.domains.Latest)
	if err != nil {
		return err
	}
	// The store checks the size too, but a dry run does not reach it.
	if err := latest.Replace(domains, put.keep, 0).CheckSize(); err != nil {
		return problemf(http.StatusBadRequest, "%w", err)
	}
	warnings = append(warnings, restartWarnings(latest, domains)...)
	c := latest.Diff(domains, put.keep)
	changes := len(c.Added) + len(c.Changed) + len(c.Deleted)
	entry.addDiff(c.Added, c.Changed, c.Deleted)
	written, err := put.write(r.Context(), changes, func(done func(error)) { h.domains.Replace(domains, put.keep, done) })
	if err != nil {
		return err
	}
	if written {
		for _, warning := range warnings {
			h.policies.log.Warn("a domain for Envoy may not work as intended", "warning", warning)
		}
	}
	text, _ := json.Marshal(struct { // encoding strings cannot fail
		Added    []string `json:"added"`
		Changed  []string `json:"changed"`
		Deleted  []string `json:"deleted"`
		Warnings []string `json:"warnings"`
	}{notNull(c.Added), notNull(c.Changed), notNull(c.Deleted), notNull(warnings)})
	writeJSON(w, http.StatusOK, text)
	return nil
}

// restartWarnings names the domains that lose counts by the change; see Domain.AppendBucket.
func restartWarnings(old *envoyconfig.Set, domains []*envoyconfig.Domain) (warnings []string) {
	for _, d := range domains {
		if before := old.Get(d.Name); before != nil && before.Policies != d.Policies && before.CountsSecrets && d.CountsSecrets {
			warnings = append(warnings, fmt.Sprintf("domain %+.64q: its counts by API key or authorization start again, "+
				"because only a domain with policies: true stores these values as hashes", d.Name))
		}
	}
	return warnings
}

// notNull returns a copy of list that JSON encodes as [] instead of null if it is empty.
func notNull(list []string) []string { return append([]string{}, list...) }
