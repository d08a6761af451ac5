package listfile

import (
	"cmp"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/rlserver/rlserver/internal/base/input"
)

// This file refuses the entries of which a file says something else than the command does, as in the rows
// 192.0.2.7,block and 192.0.2.8,allow. It never chooses among them; only --select does.

// label is a cell or a field beside an address. field is empty for a cell without a header, and for a key around it.
type label struct {
	field, value string
	isScalar     bool // a number or a boolean of JSON
}

var blockWords = [...]string{
	"block", "blocked", "black", "deny", "denied", "ban", "banned", "bans", "drop", "dropped", "reject", "rejected",
	"disallow", "disallowed", "forbid", "forbidden", "bad", "malicious", "untrusted",
}

var allowWords = [...]string{
	"allow", "allowed", "white", "permit", "permitted", "accept", "accepted", "pass", "bypass", "exempt", "exempted",
	"exemptions", "trust", "trusted", "good", "safe", "benign", "ignore", "ignored", "exclude", "excluded",
	"exclusions", "except", "exceptions", "unblock", "unban",
}

var (
	actionName = regexp.MustCompile(`^(action|verdict|decision)$`)
	wordOfKey  = regexp.MustCompile(`[A-Z]?[a-z]+|[A-Z]+`)
	negatedKey = regexp.MustCompile(`^(?i:(do_?)?not|dont|never|no[_-])`)
	rangeKey   = regexp.MustCompile(`(?i)(cidr|ip|ipv[46]|net|network|address)[ _-]?block$`)
)

// sense is 1 for a word that says what the command does, -1 for one that says the opposite, and otherwise 0.
func (o Options) sense(word string) int {
	word = strings.TrimSuffix(strings.TrimSuffix(columnName(word), "listed"), "list")
	switch blocks := slices.Contains(blockWords[:], word); {
	case !blocks && !slices.Contains(allowWords[:], word):
		return 0
	case blocks == o.Exempt:
		return -1
	}
	return 1
}

// senseOfKey is sense for a name such as allowedIPs or never_block.
func (o Options) senseOfKey(key string) (sense int) {
	for _, word := range wordOfKey.FindAllString(rangeKey.ReplaceAllString(key, ""), -1) {
		if sense = o.sense(word); sense != 0 {
			break
		}
	}
	if negatedKey.MatchString(key) {
		return -sense
	}
	return sense
}

// contradicts reports whether a cell speaks against the command.
func (o Options) contradicts(l label) bool {
	name := columnName(l.field)
	if yes, err := input.Bool(l.value); err == nil {
		sense := o.sense(strings.TrimPrefix(name, "is"))
		if name == "enabled" || name == "active" {
			sense = 1
		}
		return sense != 0 && yes != (sense > 0)
	}
	if actionName.MatchString(name) && l.value != "" {
		return o.sense(l.value) <= 0
	}
	return o.sense(l.value) < 0
}

// checkLabels refuses an entry if the name of its array or column, or a cell beside it, speaks against the command,
// unless --select names that.
func (o Options) checkLabels(key string, cells []label) error {
	if key != "" && o.senseOfKey(key) < 0 && !o.Selected.Has("", key) {
		return o.contradiction(label{value: key})
	}
	for _, l := range cells {
		if o.contradicts(l) && !o.Selected.Has(l.field, l.value) && !o.Selected.Has("", l.value) {
			return o.contradiction(l)
		}
	}
	return nil
}

func (o Options) contradiction(l label) error {
	return fmt.Errorf("the file says %.80q here; choose the entries to %s with --select %s",
		partName(l.field, l.value), o.Verb(), partName(l.field, "VALUE"))
}

// checkDocument applies checkLabels to each array and object around the entries. If a key agrees with
// the command, as in {"deny": [...], "partners": [...]}, the entries outside it need --select too.
func (r *blocklistReader) checkDocument(entries []jsonString) {
	agreeing := slices.DeleteFunc(partsOf(entries, nil)[""], func(key string) bool { return r.senseOfKey(key) <= 0 })
	agrees := func(key string) bool { return r.senseOfKey(key) > 0 }
	needsKey := len(agreeing) > 0 && r.Selected[""] == nil
	seen := map[*jsonLabels]bool{}
	for _, e := range entries {
		var err error
		if needsKey && !seen[e.labels] && !slices.ContainsFunc(e.labels.get(""), agrees) {
			err = fmt.Errorf("this is not within %.80q; choose the entries to %s with --select KEY", agreeing[0], r.Verb())
		}
		for l := e.labels; l != nil && !seen[l]; l = l.outer {
			seen[l] = true
			err = cmp.Or(r.checkLabels(l.name, l.values), err)
		}
		if err != nil {
			r.problems.Add(e.line, err)
		}
	}
}
