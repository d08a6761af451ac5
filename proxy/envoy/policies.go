package envoy

import (
	"context"
	"errors"
	"maps"
	"slices"
	"strings"

	common "github.com/envoyproxy/go-control-plane/envoy/extensions/common/ratelimit/v3"
	rls "github.com/envoyproxy/go-control-plane/envoy/service/ratelimit/v3"

	"github.com/rlserver/rlserver/decide"
	"github.com/rlserver/rlserver/internal/base/address"
	"github.com/rlserver/rlserver/internal/base/background"
	"github.com/rlserver/rlserver/internal/request/apikey"
	"github.com/rlserver/rlserver/internal/request/httprate"
	"github.com/rlserver/rlserver/internal/request/urlpath"
	"github.com/rlserver/rlserver/policy"
	"github.com/rlserver/rlserver/policy/envoyconfig"
)

// check is the RL.CHECK of a call in a domain with policies.
type check struct {
	made   bool
	result decide.CallResult // stays empty, which is a denial, if the request is refused

	request decide.Request
	seen    map[string]bool // the keys of the entries so far

	// These entries are read after all others, because they depend on each other.
	method, path, route, remoteAddress string
}

func (k *check) denied() bool { return k.made && k.result.Allowed == 0 }

func (k *check) reset() {
	k.request.Reset()
	clear(k.seen)
	*k = check{request: k.request, seen: k.seen}
}

// describesRequest reports whether a descriptor is part of the check. One with a cost of its own, or a
// refund, is only for the rules: Envoy may send it after the response.
func describesRequest(d *common.RateLimitDescriptor) bool {
	return d.GetHitsAddend() == nil && !d.GetIsNegativeHits()
}

// checkPolicies makes the call's check, if it has a descriptor for one. It fails only if the node is
// starting or the caller is gone. Whatever else keeps the policies from deciding is a denial. That includes
// an invalid cost, an API key that is too long, and an owner that does not answer while the fallback is error.
func (s *Server) checkPolicies(ctx context.Context, c *call, request *rls.RateLimitRequest) error {
	k := &c.check
	if k.made = slices.ContainsFunc(request.GetDescriptors(), describesRequest); !k.made {
		return nil
	}
	if err := s.describe(c, request); err != nil {
		s.cfg.Log.DebugContext(ctx, "an Envoy call is denied for its method, path or API key", "domain", c.domain.Name, "err", err)
		return nil
	}
	if k.request.IsVerification() {
		s.addAttr(c, decide.ProxyAttr, "attr."+strings.Join(slices.Sorted(maps.Keys(k.seen)), " attr."))
	}
	options := decide.CallOptions{OnError: c.domain.OnError, Shadow: c.domain.Shadow}
	result, err := s.cfg.Engine.CheckCall(ctx, &k.request.About, costOf(request), options)
	switch {
	case err != nil && (errors.Is(err, decide.ErrStarting) || ctx.Err() != nil):
		return err
	case errors.As(err, new(*policy.Error)), errors.Is(err, urlpath.ErrLongQuery): // a visitor can cause these
		s.cfg.Log.DebugContext(ctx, "an Envoy call is denied for its API key, path or query", "domain", c.domain.Name, "err", err)
	case err != nil:
		s.warn(&s.warnings.failure, "an Envoy call is denied, because the policies cannot decide it",
			"domain", c.domain.Name, "err", err)
	case result.Skipped != nil:
		s.warn(&s.warnings.concurrency, "a concurrency policy is skipped, because Envoy does not tell when a request ends",
			"domain", c.domain.Name, "policy", result.Skipped.Name)
	}
	k.result = result
	return nil
}

// hideAPIKeys renames the entries that the domain takes for API keys, if nothing else shows that they are secret.
// No rule has such a key.
func hideAPIKeys(domain *envoyconfig.Domain, request *rls.RateLimitRequest) {
	for _, d := range request.GetDescriptors() {
		for _, entry := range d.GetEntries() {
			if domain.HidesAPIKey(entry.GetKey()) {
				entry.Key = envoyconfig.APIKey
			}
		}
	}
}

// describe fills the check's request from the entries. It fails for a method, path or API key that
// forward-auth refuses.
func (s *Server) describe(c *call, request *rls.RateLimitRequest) error {
	k := &c.check
	for _, d := range request.GetDescriptors() {
		if !describesRequest(d) {
			continue
		}
		for _, entry := range d.GetEntries() {
			if key := c.domain.Meaning(entry.GetKey()); !k.seen[key] {
				k.seen[key] = true
				s.addEntry(c, key, entry.GetValue())
				if key != entry.GetKey() && entry.GetValue() != "" {
					k.request.NoteSource(key, entry.GetKey())
				}
			}
		}
	}
	s.setClient(c)
	k.useRoute()
	if k.method != "" && !urlpath.IsMethod(k.method) {
		return invalid("method", "must be the visitor's method, got %s", decide.Quote([]byte(k.method)))
	}
	if size := len(k.request.About.APIKey); size > policy.MaxAPIKey {
		return invalid("api_key", "must be at most %d bytes, got %d", policy.MaxAPIKey, size)
	}
	if !k.seen["path"] {
		return nil
	}
	return k.request.SetTarget(k.method, k.path, true)
}

// useRoute takes the method and the path from a route such as "POST /charges", unless the call has a path.
func (k *check) useRoute() {
	method, path := urlpath.CutMethod(k.route)
	if k.seen["path"] || method == "" || !strings.HasPrefix(path, "/") {
		return
	}
	k.method, k.path = method, path
	k.seen["method"], k.seen["path"] = true, true
}

func (s *Server) addEntry(c *call, key, value string) {
	k, about := &c.check, &c.check.request.About
	switch key {
	case "client":
		about.Client = c.keep(s.bounded(value))
	case envoyconfig.APIKey:
		about.APIKey = c.keep(httprate.APIKey(value))
	case "tier":
		about.Tier = c.keep(s.bounded(value))
	case "method":
		k.method = value
	case "path":
		k.path = value
	case "route":
		k.route = value
		s.addAttr(c, key, value)
	case "remote_address":
		k.remoteAddress = value
	case urlpath.HostAttr:
		s.addAttr(c, key, urlpath.HostName(value))
	default:
		s.addAttr(c, key, envoyconfig.ShownValue(key, s.counted(key, value)))
	}
}

// counted returns the value by which an entry is counted. For a secret, that is the API key without the
// scheme, words and white space around it, which a visitor could vary to get new buckets.
func (s *Server) counted(key, value string) string {
	if !envoyconfig.IsSecret(key) || apikey.IsToken([]byte(value)) {
		return value
	}
	if found := s.cfg.Engine.Policies().Records().KeyIn([]byte(apikey.Shorten(value))); found != nil {
		return string(found)
	}
	return apikey.Likely(value)
}

// countByKeys applies counted to the entries that have matched the rules of a domain with policies.
func (s *Server) countByKeys(c *call, request *rls.RateLimitRequest) {
	for i, d := range request.GetDescriptors() {
		for j, entry := range c.matches[i].entries {
			if entry.Value == d.GetEntries()[j].GetValue() { // otherwise it is the pattern of a shared bucket
				c.matches[i].entries[j].Value = s.counted(entry.Key, entry.Value)
			}
		}
	}
}

func (s *Server) addAttr(c *call, name, value string) {
	about := &c.check.request.About
	about.Attrs = append(about.Attrs, policy.RequestAttr{Name: c.keep(name), Value: c.keep(s.bounded(value))})
}

// setClient adds remote_address as ADDRESS does, and makes it the client if there is no other.
func (s *Server) setClient(c *call) {
	r, text := &c.check.request, c.check.remoteAddress
	if text != "" {
		r.About.Attrs = slices.DeleteFunc(r.About.Attrs, func(a policy.RequestAttr) bool { return string(a.Name) == address.Attr })
		if r.Address = c.keep(text); !r.ReadAddress() {
			hash := httprate.Hash(text)
			s.addAttr(c, address.Attr, hash[:min(len(hash), s.maxKey)])
		}
	}
	switch {
	case len(r.About.Client) > 0:
	case text != "":
		r.About.Client = r.About.Attrs[len(r.About.Attrs)-1].Value
	default:
		r.About.Client = c.keep(s.bounded(envoyconfig.NamePrefix + c.domain.Name))
		s.warn(&s.warnings.noClient, "an Envoy call has neither client nor remote_address, so all such calls "+
			"without a known API key count as one client", "client", string(r.About.Client))
	}
}

// bounded returns value, or its hash if RL.CHECK refuses its length.
func (s *Server) bounded(value string) string { return httprate.BoundedTo(value, s.maxKey) }

// keep returns the bytes of text, which are valid until reset.
func (c *call) keep(text string) []byte {
	start := len(c.keys)
	c.keys = append(c.keys, text...)
	return slices.Clip(c.keys[start:])
}

// warn logs a message if r is due.
func (s *Server) warn(r *background.Reminder, message string, args ...any) {
	if r.Due(s.now()) {
		s.cfg.Log.Warn(message, args...)
	}
}
