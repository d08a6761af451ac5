package ops

import (
	"bytes"
	"crypto/sha256"
	"fmt"
	"iter"
	"maps"
	"slices"
	"strings"
	"unicode"

	"github.com/rlserver/rlserver/internal/base/input"
	"github.com/rlserver/rlserver/internal/base/yield"
	"github.com/rlserver/rlserver/internal/request/apikey"
	"github.com/rlserver/rlserver/policy"
	"github.com/rlserver/rlserver/policy/envoyconfig"
	"github.com/rlserver/rlserver/policy/history"
)

// This file refuses a change that would write the API key of a record into the history. A key that the old value
// shows already may stay, so that whatever is stored can still be changed and applied again.
//
// A restore, an undo and the name of a list are not examined. Neither is the exact value of an attribute or a
// descriptor with a secret name, because the history hides that value. It would show a pattern such as *KEY.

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

// keys iterates over the API keys of records in t, each with its client.
func (t clearText) keys(records *policy.Records) iter.Seq2[string, string] {
	return func(yield func(key, client string) bool) {
		if records.Len() == 0 {
			return
		}
		for word := range t.words {
			if client, isKey := ownerOfKey(records, word); isKey && !yield(word, client) {
				return
			}
		}
	}
}

// ownerOfKey returns the client that has exactly word as an API key, unless word is also the name of a record.
func ownerOfKey(records *policy.Records, word string) (client string, isKey bool) {
	if client, isKey = records.Owner(sha256.Sum256([]byte(word))); !isKey {
		return "", false
	}
	_, isName := records.Get(word)
	return client, !isName
}

// withoutRecordKeys returns a value for the log, with a hash in place of each API key of a record.
func withoutRecordKeys(records *policy.Records, text string) string {
	for key := range (clearText{text: text, isName: true}).keys(records) {
		text = strings.ReplaceAll(text, key, shownSecret(key))
	}
	return text
}

// keySet is a set of API keys in clear.
type keySet map[string]bool

func keysIn(records *policy.Records, texts []clearText) keySet {
	all := keySet{}
	var slice yield.Slice
	for _, t := range texts {
		slice.Check()
		for key := range t.keys(records) {
			all[key] = true
		}
	}
	return all
}

// findKey returns the first of texts that has the API key of a record, with the error for it. mayStay returns the
// keys that do not count. It is called at most once, and only if there is a key.
func (c Caller) findKey(records *policy.Records, texts []clearText, mayStay func() keySet) (clearText, error) {
	var accepted keySet
	var slice yield.Slice
	for _, t := range texts {
		slice.Check()
		for key, client := range t.keys(records) {
			if accepted == nil {
				accepted = mayStay()
			}
			if accepted[key] {
				continue
			}
			holder := "a client"
			if c.Sees(client) {
				holder = fmt.Sprintf("the client %q", client)
			}
			return t, errorf(Invalid, "%s has an API key of %s, which the history would show; name the client instead",
				withoutRecordKeys(records, t.place), holder)
		}
	}
	return clearText{}, nil
}

func (c Caller) refuseKeysInPolicies(view *policy.View, changes ...policy.Change) error {
	records := view.Records()
	for _, change := range changes {
		inOld := func() keySet { return keysIn(records, textsOfPolicy(change.Old)) }
		if _, err := c.findKey(records, textsOfPolicy(change.New), inOld); err != nil {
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
	var tier string
	if change.Tier != nil {
		tier = *change.Tier
	}
	records := view.Records()
	_, err := c.findKey(records, textsOfRecord(change.Name, tier, change.Attrs), func() keySet {
		old, _ := records.Get(change.Name)
		return keysIn(records, textsOfRecord(old.Name, old.Tier, old.Attrs))
	})
	return err
}

func textsOfRecord(client, tier string, attrs map[string]string) []clearText {
	all := []clearText{{"the client's name", client, true}, {place: "TIER", text: tier}}
	for _, name := range slices.Sorted(maps.Keys(attrs)) {
		if !history.Masks(history.Record, name, attrs[name]) {
			all = append(all, clearText{place: "ATTR " + name, text: attrs[name]})
		}
	}
	return all
}

func (c Caller) refuseKeysInGrant(view *policy.View, client string, units int64) error {
	if units == 0 { // it removes a grant
		return nil
	}
	_, err := c.findKey(view.Records(), textsOfRecord(client, "", nil), func() keySet { return nil })
	return err
}

// refuseKeysInDomains accepts a key that is the value of a descriptor such as api_key, because the history masks that.
// The domains are those of file.
func (c Caller) refuseKeysInDomains(view *policy.View, old *envoyconfig.Set, domains []*envoyconfig.Domain, file []byte) error {
	records := view.Records()
	for _, d := range domains {
		lines, secrets := textsOfDomain(d)
		line, err := c.findKey(records, lines, func() keySet {
			oldLines, oldSecrets := textsOfDomain(old.Get(d.Name))
			accepted, wasMasked := keysIn(records, oldLines), keysIn(records, oldSecrets)
			maps.DeleteFunc(accepted, func(key string, _ bool) bool { return wasMasked[key] })
			maps.Copy(accepted, keysIn(records, secrets))
			return accepted
		})
		if err == nil {
			continue
		}
		if at := bytes.Index(file, []byte(strings.TrimSpace(line.text))); at >= 0 { // unless the file has another encoding
			err = fmt.Errorf("line %d: %w", input.LineAt(file, at), err)
		}
		return err
	}
	return nil
}

// textsOfDomain returns nothing for nil. The history masks the secrets wherever the lines have them.
func textsOfDomain(d *envoyconfig.Domain) (lines, secrets []clearText) {
	if d == nil {
		return nil, nil
	}
	place := fmt.Sprintf("the domain %q", d.Name)
	for line := range strings.Lines(d.Text) {
		lines = append(lines, clearText{place: place, text: line})
	}
	for _, secret := range d.Secrets() {
		secrets = append(secrets, clearText{text: secret})
	}
	return lines, secrets
}
