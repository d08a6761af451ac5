package ops

import (
	"crypto/sha256"
	"fmt"
	"strings"

	"github.com/rlserver/rlserver/limit"
	"github.com/rlserver/rlserver/policy"
)

// overridePrefix and a client's name form the name of its override.
const overridePrefix = "client:"

// Override is the policy that sets the limit of one client, which a caller has given by its name or an API key.
type Override struct {
	PolicyRef

	view *policy.View
	key  string // the API key, if the caller gave one; it must be neither stored nor shown
}

// FindOverride returns the override for the name of a client or the API key of a record. Even with an error, the
// override's Name is set and may be logged.
//
// An API key is refused as forbidden (403) if the caller's key patterns do not allow its client. It is a Conflict
// (409) if the policy with the override's name is not for that client alone. If a record's name is too long for the
// name of a policy, the policy's name has a hash of it.
func FindOverride(view *policy.View, caller Caller, word string) (Override, error) {
	o := Override{PolicyRef: PolicyRef{Name: overridePrefix + word, Client: word}, view: view}
	if holder, isKey := ownerOfKey(view.Records(), word); isKey {
		o.key = word
		o.Client = holder
		o.Name = overridePrefix + holder
	}
	if len(o.Name) > policy.MaxName && hasRecord(view, o.Client) {
		o.Name = digestName(overridePrefix, o.Client)
	}
	if o.key == "" {
		return o, nil
	}
	if err := caller.CheckName(o.Client); err != nil {
		return o, err
	}
	old := view.Get(o.Name)
	if old != nil && !isClient(old.Client, &policy.Request{Client: []byte(o.Client)}) {
		return o, errorf(Conflict, "the policy %q is not for the client %q alone; rename or delete it first", o.Name, o.Client)
	}
	return o, nil
}

// digestName returns the name of a policy for a value that is too long to stand in it.
func digestName(prefix, value string) string {
	return fmt.Sprintf("%s%.8x", prefix, sha256.Sum256([]byte(value)))
}

// hasLeftover reports whether the key was taken for a client's name before a record had it.
func (o Override) hasLeftover() bool { return o.key != "" && o.view.Get(overridePrefix+o.key) != nil }

// ToDelete returns the override, or if that is gone, a policy that is still named after the key.
func (o Override) ToDelete() PolicyRef {
	if o.hasLeftover() && o.view.Get(o.Name) == nil {
		o.Name = overridePrefix + o.key
	}
	return o.PolicyRef
}

// Read returns the policy in body as that of the client, with warnings about the name or key that the caller gave.
func (o Override) Read(body []byte, bounds limit.Bounds) (rule *policy.Rule, warnings []string, err error) {
	given, err := policy.ReadOne(body, o.Name, bounds)
	if err == nil {
		rule, err = o.forClient(given.Policy, bounds)
	}
	shown := body // an error may quote any part of it
	if err == nil {
		shown = rule.AppendJSON(nil)
	}
	switch {
	case o.key != "" && o.showsKey(string(shown)):
		return nil, nil, errorf(Invalid, "the body has an API key, which would be shown; leave it out, because the path selects the client")
	case err != nil:
		return nil, nil, err
	case o.hasLeftover():
		warnings = []string{"an older policy has this API key in its name, so the policies and their history show it; " +
			"delete it with DELETE /v1/policies/" + overridePrefix + "KEY, and replace the key"}
	case !hasRecord(o.view, o.Client) && given.Client == "" && !isNetwork(o.Client):
		warnings = []string{"no record has this name or API key, so requests that bring it as an API key do not match; " +
			"if it is one, delete this policy, add the key with rlserver clients set NAME --add-key-file - and repeat the PUT"}
	}
	return rule, warnings, nil
}

func (o Override) forClient(p policy.Policy, bounds limit.Bounds) (*policy.Rule, error) {
	switch {
	case len(p.Clients) > 0:
		return nil, fmt.Errorf("client must be %q or left out, got a list of %d; PUT /v1/policies/{name} takes a list",
			o.Client, len(p.Clients))
	case p.Client != "" && p.Client != o.Client && p.Client != o.key:
		return nil, fmt.Errorf("client must be %q or left out, got %q", o.Client, p.Client)
	}
	p.Client = o.Client
	return policy.Compile(p, bounds)
}

// showsKey reports whether text has the caller's key or that of any record.
func (o Override) showsKey(text string) bool {
	spansWords := strings.ContainsFunc(o.key, endsPlainWord)
	if spansWords && strings.Contains(text, o.key) {
		return true
	}
	return len(keysIn(o.view.Records(), []clearText{{text: text}})) > 0
}
