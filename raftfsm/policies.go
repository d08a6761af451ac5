package raftfsm

import (
	"errors"
	"fmt"
	"slices"

	"github.com/rlserver/rlserver/limit"
	"github.com/rlserver/rlserver/policy"
)

// bounds returns the widest possible limits for policies in the Raft log. All nodes must apply an
// entry identically, so limits set by flags are checked before the entry is proposed.
func bounds() limit.Bounds { return limit.Bounds{MaxLog: limit.MaxUnits} }

// appendPolicy encodes a policy as its name and a list of keywords, such as LIMIT, with their
// values. A repeatable keyword appears once per use.
func appendPolicy(b []byte, p *policy.Policy, words []policy.Word) []byte {
	b = appendText(b, p.Name)
	type option struct {
		word   string
		values []string
	}
	var all []option
	for _, word := range words {
		for _, values := range word.Get(p) {
			all = append(all, option{word.Name, values})
		}
	}
	b = appendNumber(b, uint64(len(all)))
	for _, g := range all {
		b = appendNumber(appendText(b, g.word), uint64(len(g.values)))
		for _, value := range g.values {
			b = appendText(b, value)
		}
	}
	return b
}

// readPolicy reads a policy and compiles it.
func readPolicy(d *decoder, words []policy.Word) *policy.Rule {
	p := policy.Policy{Name: d.text()}
	for range d.count() {
		name := d.text()
		values := make([][]byte, d.count())
		for i := range values {
			values[i] = d.bytes(d.count())
		}
		if d.err != nil {
			return nil
		}
		i := slices.IndexFunc(words, func(w policy.Word) bool { return w.Name == name })
		if i < 0 || words[i].Values != len(values) {
			d.fail(fmt.Errorf("policy %q has the unknown word %q with %d values", p.Name, name, len(values)))
			return nil
		}
		if err := words[i].Set(&p, values); err != nil {
			d.fail(fmt.Errorf("policy %q: %w", p.Name, err))
			return nil
		}
	}
	if d.err != nil {
		return nil
	}
	rule, err := policy.Recompile(p, bounds())
	if p.ExpiresIn != 0 {
		// A duration would start again whenever the Raft log is replayed.
		err = errors.New("EXPIRES must be a time in the Raft log")
	}
	if err != nil {
		d.fail(fmt.Errorf("policy %q: %w", p.Name, err))
	}
	return rule
}

// appendIfVersion encodes the policy version that a command requires; nil means any version.
func appendIfVersion(b []byte, version *uint64) []byte {
	if version == nil {
		return appendBool(b, false)
	}
	return appendNumber(appendBool(b, true), *version)
}

func readIfVersion(d *decoder) *uint64 {
	if !d.bool() {
		return nil
	}
	version := d.number()
	return &version
}

// checkVersion returns the policy's version (0 if the policy does not exist), and whether it
// matches ifVersion. A nil ifVersion matches any version.
func (s *state) checkVersion(name string, ifVersion *uint64) (have uint64, ok bool) {
	if old := s.policies.Get(name); old != nil {
		have = old.Version
	}
	return have, ifVersion == nil || *ifVersion == have
}

// PolicySet is the command that creates or replaces a policy. If the content is unchanged, the
// policy keeps its version.
type PolicySet struct {
	Rule      *policy.Rule
	IfVersion *uint64 // required policy version; 0 if the policy must not exist, nil for no condition
}

func (PolicySet) kind() Type    { return TypePolicySet }
func (PolicySet) version() byte { return 1 }
func (c PolicySet) append(b []byte) []byte {
	return appendPolicy(appendIfVersion(b, c.IfVersion), &c.Rule.Policy, policy.Words())
}

func readPolicySet(d *decoder) PolicySet {
	c := PolicySet{IfVersion: readIfVersion(d)}
	c.Rule = readPolicy(d, policy.Words())
	return c
}

func (c PolicySet) apply(s *state, index uint64) Result {
	have, ok := s.checkVersion(c.Rule.Name, c.IfVersion)
	if !ok {
		return Result{Refusal: RefusedVersion, Want: *c.IfVersion, Have: have}
	}
	if old := s.policies.Get(c.Rule.Name); old != nil && old.Equal(&c.Rule.Policy) {
		return Result{Version: old.Version}
	}
	if err := s.policies.Check(c.Rule); err != nil {
		return refuse("%v", err)
	}
	s.policies = s.policies.Set(c.Rule.WithVersion(index))
	return Result{Version: index}
}

// PolicyDelete is the command that deletes a policy.
type PolicyDelete struct {
	Name      string
	IfVersion *uint64 // required policy version; 0 if the policy must not exist, nil for no condition
}

func (PolicyDelete) kind() Type    { return TypePolicyDelete }
func (PolicyDelete) version() byte { return 1 }
func (c PolicyDelete) append(b []byte) []byte {
	return appendText(appendIfVersion(b, c.IfVersion), c.Name)
}

func readPolicyDelete(d *decoder) PolicyDelete {
	c := PolicyDelete{IfVersion: readIfVersion(d)}
	c.Name = d.text()
	return c
}

func (c PolicyDelete) apply(s *state, _ uint64) Result {
	have, ok := s.checkVersion(c.Name, c.IfVersion)
	if !ok {
		return Result{Refusal: RefusedVersion, Want: *c.IfVersion, Have: have}
	}
	s.policies = s.policies.Delete(c.Name)
	return Result{Existed: have != 0}
}

// PolicyReplace is the command that atomically replaces all policies with a new set. It leaves
// temporary policies alone.
type PolicyReplace struct {
	Rules []*policy.Rule // sorted by name, without duplicates
	Keep  bool           // keep existing policies that are not in Rules
}

func (PolicyReplace) kind() Type    { return TypePolicyReplace }
func (PolicyReplace) version() byte { return 1 }
func (c PolicyReplace) append(b []byte) []byte {
	words := policy.Words()
	b = appendNumber(appendBool(b, c.Keep), uint64(len(c.Rules)))
	for _, r := range c.Rules {
		b = appendPolicy(b, &r.Policy, words)
	}
	return b
}

func readPolicyReplace(d *decoder) PolicyReplace {
	c := PolicyReplace{Keep: d.bool()}
	words := policy.Words()
	for range d.count() {
		r := readPolicy(d, words)
		if d.err != nil {
			return c
		}
		if n := len(c.Rules); n > 0 && c.Rules[n-1].Name >= r.Name {
			d.fail(fmt.Errorf("policy %q is out of order", r.Name))
			return c
		}
		c.Rules = append(c.Rules, r)
	}
	return c
}

func (c PolicyReplace) apply(s *state, index uint64) Result {
	next, err := s.policies.Apply(s.policies.Diff(c.Rules, c.Keep), index)
	if err != nil {
		return refuse("%v", err)
	}
	s.policies = next
	return Result{Version: index}
}
