package envoy

import (
	"cmp"
	"maps"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/rlserver/rlserver/policy/envoyconfig"
)

// maxCounted bounds the rules that have their own counters, as for policies. The answers of further
// rules are not counted.
const maxCounted = 10_000

// answerKind is the outcome of one descriptor.
type answerKind uint8

const (
	answerAllowed answerKind = iota
	answerDenied
	answerShadowAllowed
	answerShadowDenied
	answerReplaced
	answerUnmatched
)

var answerNames = [...]string{"allowed", "denied", "shadow_allowed", "shadow_denied", "replaced", "unmatched"}

// ruleID names a rule in the metrics. It never contains text from a request: domain is empty for
// an unknown domain, and label is empty for descriptors without a rule.
type ruleID struct{ domain, label string }

type ruleCounts [len(answerNames)]atomic.Uint64

// answerCounts counts the answers of each rule.
type answerCounts struct {
	mu     sync.RWMutex
	byRule map[ruleID]*ruleCounts
	pruned *envoyconfig.Set // the argument of the last prune
}

// count counts the check and the descriptors of a decided call.
func (a *answerCounts) count(c *call) {
	if c.check.made {
		a.add(ruleID{c.domain.Name, policiesLabel}, answerOf(c.check.denied(), c.domain.Shadow))
	}
	for i := range c.matches {
		var id ruleID
		m := &c.matches[i]
		if c.domain != nil {
			id.domain = c.domain.Name
		}
		if m.rule != nil {
			id.label = m.rule.Label
		}
		if !m.uncounted {
			a.add(id, m.answer(c.domain))
		}
	}
}

func (m *match) answer(domain *envoyconfig.Domain) answerKind {
	switch {
	case m.rule == nil:
		return answerUnmatched
	case m.rule.Unlimited:
		return answerAllowed
	case m.hit == nil:
		return answerReplaced
	}
	return answerOf(m.hit.Over, m.rule.Shadow || domain.Shadow)
}

func answerOf(over, shadow bool) answerKind {
	switch {
	case shadow && over:
		return answerShadowDenied
	case shadow:
		return answerShadowAllowed
	case over:
		return answerDenied
	default:
		return answerAllowed
	}
}

// add counts an answer. It creates the rule's counters if needed, unless there are too many.
func (a *answerCounts) add(id ruleID, kind answerKind) {
	a.mu.RLock()
	counts, full := a.byRule[id], len(a.byRule) >= maxCounted
	a.mu.RUnlock()
	if counts == nil && !full {
		a.mu.Lock()
		if a.byRule[id] == nil && len(a.byRule) < maxCounted {
			a.byRule[id] = new(ruleCounts)
		}
		counts = a.byRule[id]
		a.mu.Unlock()
	}
	if counts != nil {
		counts[kind].Add(1)
	}
}

// prune frees the counters of the domains and rules that are not in set.
func (a *answerCounts) prune(set *envoyconfig.Set) {
	a.mu.RLock()
	unchanged := a.pruned == set
	a.mu.RUnlock()
	if unchanged {
		return
	}
	labels := map[string]map[string]bool{"": {"": true}} // by domain
	for _, d := range set.All() {
		labels[d.Name] = d.Labels()
		labels[d.Name][""], labels[d.Name][overrideLabel] = true, true
		labels[d.Name][policiesLabel] = d.Policies
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	a.pruned = set
	maps.DeleteFunc(a.byRule, func(id ruleID, _ *ruleCounts) bool { return !labels[id.domain][id.label] })
}

// Answers returns how many descriptors got each answer from each rule, sorted by domain and rule.
// It covers at most 10,000 existing rules (maxCounted), and omits counts of 0.
func (s *Server) Answers() (all []envoyconfig.AnswerCount) {
	s.answers.prune(s.cfg.Domains())
	s.answers.mu.RLock()
	byRule := maps.Clone(s.answers.byRule)
	s.answers.mu.RUnlock()
	for id, counts := range byRule {
		for kind, name := range answerNames {
			if n := counts[kind].Load(); n > 0 {
				all = append(all, envoyconfig.AnswerCount{Domain: id.domain, Rule: id.label, Answer: name, N: n})
			}
		}
	}
	slices.SortFunc(all, func(a, b envoyconfig.AnswerCount) int {
		return cmp.Or(cmp.Compare(a.Domain, b.Domain), cmp.Compare(a.Rule, b.Rule), cmp.Compare(a.Answer, b.Answer))
	})
	return all
}
