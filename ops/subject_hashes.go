package ops

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/rlserver/rlserver/internal/base/input"
	"github.com/rlserver/rlserver/internal/request/apikey"
	"github.com/rlserver/rlserver/internal/request/httprate"
	"github.com/rlserver/rlserver/internal/request/label"
	"github.com/rlserver/rlserver/policy"
	"github.com/rlserver/rlserver/policy/envoyconfig"
	"github.com/rlserver/rlserver/report/bucketname"
	"github.com/rlserver/rlserver/report/display"
)

// This file finds a caller's buckets whose names have a hash or an API key in place of the caller's name, and
// names the rules whose buckets a name cannot find.

// shortestHashed is the length in bytes from which some release's proxies or middleware send a value's hash.
const shortestHashed = 257

// findAliases returns the other values that stand for the typed word in the names of buckets.
func (q *inquiry) findAliases() (aliases []string) {
	if q.word == "" {
		return nil
	}
	for _, word := range []string{q.word, q.secret} {
		if len(word) >= shortestHashed {
			aliases = append(aliases, httprate.Hash(word))
		}
		if word != "" {
			aliases = append(aliases, word, envoyconfig.ShownValue("api_key", word), bearerLabel(word))
		}
	}
	record, _ := q.view.Records().Get(q.word)
	for _, key := range record.Keys {
		aliases = append(aliases, apikey.HashPrefix+key.String())
	}
	slices.Sort(aliases)
	// A word that is not the client is also looked up as one.
	return slices.DeleteFunc(slices.Compact(aliases), func(alias string) bool { return alias == q.client() })
}

// mayHave reports whether a field can have a value: only a secret one has a value that ShownValue has hashed.
func (q *inquiry) mayHave(field, value string) bool {
	if field == "client" && label.Is([]byte(value)) {
		return true
	}
	return value == q.word || envoyconfig.IsSecret(field) || !strings.HasPrefix(value, apikey.HashPrefix)
}

// guessesOfAlias returns the buckets that an alias may select as a key of RL.ALLOW or as a client.
func (q *inquiry) guessesOfAlias(alias string) []bucketname.Name {
	if !q.mayHave("client", alias) || shownSecret(alias) == q.client() { // the client's own rows have these buckets
		return nil
	}
	names := []bucketname.Name{{Bucket: alias}}
	for _, own := range q.ownRows(q.identified([]input.Pair{{Key: "client", Value: alias}})) {
		names = append(names, own.Name)
	}
	return names
}

// guessesOfDomains returns the descriptors that have value in one entry, and otherwise what their file spells out.
func (q *inquiry) guessesOfDomains(value string) (names []bucketname.Name) {
	misplaced := func(e input.Pair) bool { return e.Value == value && !q.mayHave(e.Key, value) }
	for _, domain := range q.core.Domains.View().All() {
		for _, entries := range domain.Descriptors(value, maxGuesses) {
			if !slices.ContainsFunc(entries, misplaced) {
				name := bucketname.Name{Policy: envoyconfig.NamePrefix + domain.Name, Bucket: input.FormatPairs(entries)}
				names = append(names, name)
			}
		}
	}
	return names
}

// unsearchable lists the policies and the rules of domains that may have a bucket of the subject which no guess
// finds, because they count by a further value, or their slot depends on an API key. It returns "" if there are none.
func (q *inquiry) unsearchable() string {
	var all []string
	add := func(name string, fields []string) {
		all = append(all, fmt.Sprintf("%s (by %s)", display.Readable(name), display.Readable(strings.Join(fields, ", "))))
	}
	record, _ := q.view.Records().Get(q.client())
	lacksKey := len(record.Keys) > 0 && q.secret == ""
	about := q.identified(nil)
	namesCaller := func(per string) bool {
		per = cmp.Or(policy.StandIn(per), per)
		return per == "client" || q.kind == kindAddress && per == "address"
	}
	for rule := range q.view.From("") {
		byCaller := slices.ContainsFunc(rule.Per, namesCaller)
		if byCaller && !rule.Blocks() && !rule.Expired(q.now) && q.caller.SeesPolicy(rule) && q.lacksValue(rule, about) {
			add(rule.Name, rule.Per)
		}
	}
	for _, domain := range q.core.Domains.View().All() {
		for _, keys := range domain.OpenKeys() {
			inClear := !domain.Policies && slices.ContainsFunc(keys, envoyconfig.IsSecret)
			if q.caller.Sees("") && (len(keys) > 1 || lacksKey && inClear) {
				add(envoyconfig.NamePrefix+domain.Name, keys)
			}
		}
	}
	return display.List(all, topShown)
}

// lacksValue reports whether rule can apply to the client, and counts by a value that neither about nor the
// rule's conditions give.
func (q *inquiry) lacksValue(rule *policy.Rule, about *policy.Request) bool {
	for field, texts := range conditionsOf(rule) {
		isExact := func(text string) bool {
			return !strings.ContainsAny(text, "*?") && !isRange(text) && (field != "endpoint" || text[0] != '/')
		}
		if !slices.ContainsFunc(texts, func(text string) bool { return !isExact(text) }) {
			about = bucketname.With(*about, []input.Pair{{Key: field, Value: texts[0]}})
		}
	}
	hasUsers := rule.CountsBy("client") && rule.CountsBy("user") // the client stands in for only one of them
	return (hasUsers || rule.Lacks(about) != "") && q.canMeet(rule, nil)
}
