package ops

import (
	"fmt"
	"iter"
	"maps"
	"slices"
	"strings"
	"unicode"

	"github.com/rlserver/rlserver/internal/base/input"
	"github.com/rlserver/rlserver/internal/base/yield"
	"github.com/rlserver/rlserver/internal/format/envoyconfig"
	"github.com/rlserver/rlserver/internal/history"
	"github.com/rlserver/rlserver/internal/request/apikey"
	"github.com/rlserver/rlserver/policy"
)

// This file refuses a change that would write the API key of a record into the history. A key that the old value
// has already may stay, so that whatever is stored can still be changed and applied again.

// clearText is a part of a change that the history shows as it is.
type clearText struct {
	place  string // for the error
	text   string
	isName bool // it names a caller, so even an ordinary word may be meant as a key
}

// marks can stand around a key in a pattern or a sentence.
const marks = "*?\"'`,;:.!#()[]{}<>"

// words yields the parts of t that may be a key. Some repeat. A key may have marks within it, as one in base64 has,
// so the text is split in three ways, from coarse to fine.
func (t clearText) words(yield func(string) bool) {
	if !strings.ContainsFunc(t.text, endsPlainWord) { // as most values of an import, which would be hashed four times
		if t.isName || !isOrdinary(t.text) {
			yield(t.text)
		}
		return
	}
	if t.isName && !yield(apikey.WithoutBearer(strings.Trim(t.text, "* "))) {
		return
	}
	endsAtMark := func(c rune) bool { return unicode.IsSpace(c) || c != '.' && strings.ContainsRune(marks, c) }
	for _, ends := range []func(rune) bool{unicode.IsSpace, endsAtMark, endsPlainWord} {
		for word := range strings.FieldsFuncSeq(t.text, ends) {
			if word = strings.Trim(word, marks); !isOrdinary(word) && !yield(word) {
				return
			}
		}
	}
}

func endsPlainWord(c rune) bool {
	return !unicode.IsLetter(c) && !unicode.IsDigit(c) && c != '_' && c != '-'
}

// isOrdinary reports whether word is a plain word or number. A public key such as "demo" may also be a tier.
func isOrdinary(word string) bool {
	const longest = 15
	return len(word) <= longest && (strings.TrimFunc(word, unicode.IsLetter) == "" || strings.TrimFunc(word, unicode.IsDigit) == "")
}

// keys iterates over the API keys of records in t, each with its client. The name of a record is no key.
func (t clearText) keys(records *policy.Records) iter.Seq2[string, string] {
	return func(yield func(key, client string) bool) {
		if records.Len() == 0 {
			return
		}
		for word := range t.words {
			hash, err := policy.HashKey([]byte(word))
			client, isKey := records.Owner(hash)
			if err != nil || !isKey {
				continue
			}
			if _, isName := records.Get(word); !isName && !yield(word, client) {
				return
			}
		}
	}
}

// withoutRecordKeys returns a value for the log, with a hash in place of each API key of a record.
func withoutRecordKeys(records *policy.Records, text string) string {
	for key := range (clearText{text: text, isName: true}).keys(records) {
		text = strings.ReplaceAll(text, key, shownSecret(key))
	}
	return text
}

// refuseKeys fails if one of texts has the API key of a record, unless mayStay accepts that key.
func (c Caller) refuseKeys(view *policy.View, texts []clearText, mayStay func(key string) bool) error {
	var slice yield.Slice
	for _, t := range texts {
		slice.Check()
		for key, client := range t.keys(view.Records()) {
			if mayStay(key) {
				continue
			}
			holder := "a client"
			if c.Sees(client) {
				holder = fmt.Sprintf("the client %q", client)
			}
			return errorf(Invalid, "%s has an API key of %s, which the history would show; name the client instead",
				withoutRecordKeys(view.Records(), t.place), holder)
		}
	}
	return nil
}

func contain(texts []clearText, key string) bool {
	return slices.ContainsFunc(texts, func(t clearText) bool { return strings.Contains(t.text, key) })
}

func (c Caller) refuseKeysInPolicies(view *policy.View, changes ...policy.Change) error {
	for _, change := range changes {
		wasThere := func(key string) bool { return contain(textsOfPolicy(change.Old), key) }
		if err := c.refuseKeys(view, textsOfPolicy(change.New), wasThere); err != nil {
			return err
		}
	}
	return nil
}

// textsOfPolicy returns nothing for nil.
func textsOfPolicy(r *policy.Rule) (all []clearText) {
	if r == nil {
		return nil
	}
	add := func(word string, isName bool, texts ...string) {
		place := word + " of the policy " + r.Name
		for _, text := range texts {
			all = append(all, clearText{place, text, isName})
		}
	}
	add("CLIENT", true, r.ClientValues()...)
	add("TIER", false, r.TierValues()...)
	add("ENDPOINT", false, r.EndpointValues()...)
	add("SCOPE", false, r.Scope)
	add("the name", false, r.Name)
	add("BUCKET", false, r.BucketName())
	for _, attr := range r.Attrs {
		if !history.Masks(history.Policy, attr.Name, attr.Pattern) {
			add("ATTR "+attr.Name, input.IsSecret(attr.Name), attr.Pattern)
		}
	}
	return all
}

func (c Caller) refuseKeysInRecord(view *policy.View, change *policy.RecordChange) error {
	if change.Delete {
		return nil
	}
	texts := []clearText{{"the client's name", change.Name, true}}
	if change.Tier != nil {
		texts = append(texts, clearText{place: "TIER", text: *change.Tier})
	}
	for _, name := range slices.Sorted(maps.Keys(change.Attrs)) {
		if value := change.Attrs[name]; !history.Masks(history.Record, name, value) {
			texts = append(texts, clearText{place: "ATTR " + name, text: value})
		}
	}
	return c.refuseKeys(view, texts, func(key string) bool {
		old, _ := view.Records().Get(change.Name)
		return strings.Contains(fmt.Sprintln(old.Name, old.Tier, old.Attrs), key)
	})
}

// refuseKeysInGrant lets a grant be removed.
func (c Caller) refuseKeysInGrant(view *policy.View, client string, units int64) error {
	return c.refuseKeys(view, []clearText{{"the client's name", client, true}}, func(string) bool { return units == 0 })
}

// refuseKeysInDomains accepts a key that is the value of a descriptor such as api_key, because the history masks that.
func (c Caller) refuseKeysInDomains(view *policy.View, old *envoyconfig.Set, domains []*envoyconfig.Domain) error {
	for _, d := range domains {
		var lines []clearText
		for line := range strings.Lines(d.Text) {
			lines = append(lines, clearText{place: fmt.Sprintf("line %d of the domain %s", len(lines)+1, d.Name), text: line})
		}
		secrets := d.Secrets()
		err := c.refuseKeys(view, lines, func(key string) bool {
			masked := slices.ContainsFunc(secrets, func(secret string) bool { return strings.Contains(secret, key) })
			return masked || old.Get(d.Name) != nil && strings.Contains(old.Get(d.Name).Text, key)
		})
		if err != nil {
			return err
		}
	}
	return nil
}
