package envoy

import (
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rlserver/rlserver/internal/base/address"
	"github.com/rlserver/rlserver/internal/base/background"
	"github.com/rlserver/rlserver/internal/request/urlpath"
	"github.com/rlserver/rlserver/policy"
	"github.com/rlserver/rlserver/policy/envoyconfig"
)

// This file warns of calls that lack an entry without which a policy cannot match. Envoy drops whole
// lists of descriptors without a word, for example the filter's on a route that has its own.
//
// Two mistakes cause no warning. Envoy may send no API key, or send it under a name that does not look like one. Or
// every descriptor of a call has its own hits_addend, so that no policy sees the call.

const (
	// maxOptionalNeeds limits the tier and attributes for which a call is examined.
	maxOptionalNeeds = 16
	// restPerPolicy spaces out the scans of many policies that change often.
	restPerPolicy = 10 * time.Microsecond
)

// need is an entry that a policy needs.
type need struct {
	key, policy string
	// optional is false for what every HTTP request has. Other entries depend on the visitor, and their
	// policies may be for other callers than Envoy.
	optional bool
	*needState
}

// needState outlasts changes of the policies.
type needState struct {
	reminder background.Reminder
	settled  atomic.Bool // a call has had the optional entry, or the server has warned of it
}

// needs holds the needs of one version of the policies.
type needs struct {
	of     policiesID
	byKey  []need
	rested time.Time // the earliest time for the next scan
}

type policiesID struct {
	newest  uint64
	count   int
	records bool
}

// needsCache holds the latest needs. The zero value is ready.
type needsCache struct {
	current  atomic.Pointer[needs]
	scanning sync.Mutex
}

// warnOfMissingEntries logs the entries that the check of c lacks: those of every request once a minute,
// and an optional one once, unless an earlier call had it.
func (s *Server) warnOfMissingEntries(c *call) {
	view := s.cfg.Engine.Policies()
	if view.Records().Len() > 0 && !c.check.seen[envoyconfig.APIKey] && !c.domain.NamesAPIKey() {
		s.warnOfUnnamedKey(c)
	}
	var keys []string
	var example string
	for _, n := range s.needs.get(view, s.now) {
		if n.optional && n.settled.Load() {
			continue
		}
		missed := !c.check.has(n.key)
		if n.optional {
			missed = !n.settled.Swap(true) && missed
		}
		if missed && n.reminder.Due(s.now()) {
			keys = append(keys, n.key)
			example = n.policy
		}
	}
	if keys != nil {
		s.cfg.Log.Warn("an Envoy call lacks entries that policies need, so these do not apply to it",
			"domain", c.domain.Name, "keys", strings.Join(keys, ", "), "policy", example,
			"remedy", "name other keys in the domain's descriptor_keys, or add descriptors to the rate_limits in effect: "+
				"a RateLimitPerRoute's replace the filter's, and the filter's replace those of routes")
	}
}

// warnOfUnnamedKey logs that a call without api_key has an entry which seems to be one.
func (s *Server) warnOfUnnamedKey(c *call) {
	for _, attr := range c.check.request.About.Attrs {
		if envoyconfig.IsSecret(string(attr.Name)) {
			key := string(attr.Name)
			s.warn(&s.warnings.unnamedKey, "an Envoy call seems to have an API key, but its entry selects no client's record",
				"domain", c.domain.Name, "key", key, "remedy", "add descriptor_keys: {api_key: "+key+"} to the domain")
		}
	}
}

// has reports whether the call has an entry with that key, or one that stands for it.
func (k *check) has(key string) bool {
	if standIn := policy.StandIn(key); standIn != "" && !k.seen[key] {
		return standIn != address.Attr || k.has("remote_address") // every call has a client
	}
	return k.seen[key] || key == "remote_address" && k.seen[address.Attr]
}

// get returns the needs of view. It returns older ones while another call scans, or soon after a scan.
func (c *needsCache) get(view *policy.View, now func() time.Time) []need {
	id := policiesID{view.Newest(), view.Len(), view.Records().Len() > 0}
	old := c.current.Load()
	if old == nil {
		old = &needs{}
	}
	if old.of == id || now().Before(old.rested) || !c.scanning.TryLock() {
		return old.byKey
	}
	defer c.scanning.Unlock()
	next := &needs{of: id, byKey: needsOf(view), rested: now().Add(time.Duration(id.count) * restPerPolicy)}
	for i := range next.byKey {
		n := &next.byKey[i]
		n.needState = new(needState)
		if at := slices.IndexFunc(old.byKey, func(o need) bool { return o.key == n.key }); at >= 0 {
			n.needState = old.byKey[at].needState
		}
	}
	c.current.Store(next)
	return next.byKey
}

// needsOf returns the needs of all policies. With records it omits the optional ones, which a record can
// supply.
func needsOf(view *policy.View) []need {
	found, room := map[string]need{}, maxOptionalNeeds
	if view.Records().Len() > 0 {
		room = 0
	}
	for rule := range view.From("") {
		if rule.Mode == policy.Off {
			continue
		}
		keysOf(rule, func(key string) {
			optional := key != "method" && key != "path" && key != "remote_address" && key != urlpath.HostAttr
			if _, known := found[key]; known || optional && room == 0 {
				return
			}
			if optional {
				room--
			}
			found[key] = need{key: key, policy: rule.Name, optional: optional}
		})
	}
	return slices.SortedFunc(maps.Values(found), func(a, b need) int { return strings.Compare(a.key, b.key) })
}

// keysOf calls add with the key of each entry that rule matches or counts by.
func keysOf(rule *policy.Rule, add func(key string)) {
	addAttr := func(name string) {
		switch {
		case strings.EqualFold(name, "client"): // every call has one
		case strings.EqualFold(name, "endpoint"), rule.FromTarget(name):
			add("path")
		case strings.EqualFold(name, "tier"):
			add("tier")
		case name == address.Attr:
			add("remote_address")
		default:
			add(name)
		}
	}
	hasMethod := func(endpoint string) bool { return strings.Contains(endpoint, " ") }
	if hasMethod(rule.Endpoint) || slices.ContainsFunc(rule.Endpoints, hasMethod) {
		add("method")
	}
	if rule.Endpoint != "" || rule.Endpoints != nil {
		add("path")
	}
	if rule.Tier != "" || rule.Tiers != nil {
		add("tier")
	}
	for i, attr := range rule.Attrs {
		if i == 0 || attr.Name != rule.Attrs[i-1].Name { // a list may have 100,000 values
			addAttr(attr.Name)
		}
	}
	for _, name := range rule.ContenderNames() {
		addAttr(name)
	}
}
