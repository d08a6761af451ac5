package history

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/rlserver/rlserver/internal/base/rangeset"
	"github.com/rlserver/rlserver/limit"
	"github.com/rlserver/rlserver/policy"
	"github.com/rlserver/rlserver/policy/envoyconfig"
)

// Apply returns s with the new values of edits, which get the given version. It fails if s lacks one of their
// old values, or would become invalid. Every node calls it for an undo, so the result depends only on its arguments.
// waits is Plan.Waits.
func (s State) Apply(edits []Edit, waits map[string]int64, version uint64, now int64) (State, error) {
	w := writes{state: s, now: now, waits: waits, domains: map[string]*envoyconfig.Domain{}}
	seen := make(map[Key]bool, len(edits))
	for _, e := range edits {
		before, after := e.Values()
		if seen[e.Key] || !s.withheld(e.Key).at(now).equal(before) {
			return s, fmt.Errorf("%s has just changed again; try again", e.Key)
		}
		seen[e.Key] = true
		if before.equal(after) {
			continue
		}
		if err := w.add(e, s.revealed(e.Key, after)); err != nil {
			return s, fmt.Errorf("%s: %w", e.Key, err)
		}
	}
	policies, err := s.Policies.Apply(w.policies, version)
	if err != nil {
		return s, err
	}
	records, err := w.newRecords(version)
	if err != nil {
		return s, err
	}
	domains := w.newDomains(version)
	return State{policies.WithRecords(records), domains}, domains.CheckSize()
}

// writes collects new values in the types that their sets accept.
type writes struct {
	state State
	now   int64
	waits map[string]int64

	policies []policy.Change
	domains  map[string]*envoyconfig.Domain // nil deletes one
	releases []policy.RecordChange          // these come first, so that an API key can move to any other record
	records  []policy.RecordChange
	grants   []policy.Grant
}

func (w *writes) add(e Edit, v Value) (err error) {
	switch e.Kind {
	case Policy:
		change := policy.Change{Name: e.Name, Old: w.state.Policies.Get(e.Name)}
		if v != nil {
			change.New, err = compilePolicy(e.Name, v, w.state.rangesAfter(e))
		}
		w.policies = append(w.policies, change)
	case Domain:
		w.domains[e.Name] = nil
		if v != nil {
			w.domains[e.Name], err = envoyconfig.Compile(v.text(textWord))
		}
	case Record:
		err = w.addRecord(e.Name, v)
	case Grant:
		grant := policy.Grant{Client: e.Name, Bucket: e.In, From: w.now, End: v.expires()}
		grant.Units, err = strconv.ParseInt(cmp.Or(v.text(unitsWord), "0"), 10, 64)
		w.grants = append(w.grants, grant)
	default:
		err = errReset
	}
	return err
}

func compilePolicy(name string, v Value, ranges *rangeset.Set) (*policy.Rule, error) {
	p, words := policy.Policy{Name: name}, policy.Words()
	for _, f := range v.replace(packedWord, nil) {
		word, attr, _ := strings.Cut(f.Word, " ")
		i := slices.IndexFunc(words, func(w policy.Word) bool { return w.Name == word })
		if i < 0 {
			return nil, fmt.Errorf("the word %q is unknown", word)
		}
		if words[i].Values == 0 {
			f.Texts = []string{""}
		}
		for _, text := range f.Texts {
			arguments := [][]byte{[]byte(attr), []byte(text)}
			if err := words[i].Set(&p, arguments[len(arguments)-words[i].Values:]); err != nil {
				return nil, err
			}
		}
	}
	if v.isPacked() {
		p = *p.WithRanges(ranges)
	}
	return CompileStored(p)
}

// CompileStored compiles a policy from the Raft log or the history within the widest possible bounds. All nodes
// must apply an entry identically, so the bounds that flags set are checked before the entry is proposed.
func CompileStored(p policy.Policy) (*policy.Rule, error) {
	return policy.Recompile(p, limit.Bounds{MaxLog: limit.MaxUnits})
}

func (w *writes) newDomains(version uint64) *envoyconfig.Set {
	if len(w.domains) == 0 {
		return w.state.Domains
	}
	var all []*envoyconfig.Domain
	for _, domain := range w.state.Domains.All() {
		if _, edited := w.domains[domain.Name]; !edited {
			all = append(all, domain)
		}
	}
	for _, domain := range w.domains {
		if domain != nil {
			all = append(all, domain.WithVersion(version))
		}
	}
	return envoyconfig.NewSet(all)
}

func (w *writes) addRecord(name string, v Value) error {
	if v == nil {
		w.releases = append(w.releases, policy.RecordChange{Name: name, Delete: true})
		return nil
	}
	c := v.recordChange(name)
	c.Until = w.waits[name]
	for _, text := range v.field(keyWord).Texts {
		key, err := policy.ParseKeyHash(text)
		if err != nil {
			return err
		}
		c.AddKeys = append(c.AddKeys, key)
	}
	if old, _ := w.state.Policies.Records().Get(name); len(old.Keys) > 0 && !slices.Equal(old.Keys, c.AddKeys) {
		w.releases = append(w.releases, policy.RecordChange{Name: name, DelKeys: old.Keys})
	}
	w.records = append(w.records, c)
	return nil
}

// recordChange returns the change that gives a record the value v, apart from its API keys.
func (v Value) recordChange(name string) policy.RecordChange {
	c := policy.RecordChange{
		Name: name, Replace: true, Tier: new(v.text(tierWord)), Anchor: new(v.text(anchorWord)),
		Attrs: map[string]string{},
	}
	for _, f := range v {
		if attr, ok := strings.CutPrefix(f.Word, attrPrefix); ok {
			c.Attrs[attr] = v.text(f.Word)
		}
	}
	return c
}

func (w *writes) newRecords(version uint64) (*policy.Records, error) {
	records := w.state.Policies.Records()
	if len(w.releases)+len(w.records)+len(w.grants) == 0 {
		return records, nil
	}
	records = records.Copy()
	for _, c := range slices.Concat(w.releases, w.records) {
		if _, err := records.Apply(&c, version, w.now); err != nil {
			return nil, err
		}
	}
	for _, grant := range w.grants {
		if _, err := records.SetGrant(grant); err != nil {
			return nil, err
		}
	}
	return records, nil
}
