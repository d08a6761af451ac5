package envoyconfig

import (
	"fmt"
	"regexp"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/rlserver/rlserver/internal/base/input"
	"github.com/rlserver/rlserver/internal/base/yamldoc"
	"github.com/rlserver/rlserver/limit"
	"github.com/rlserver/rlserver/policy"
)

// MaxBytes is the size limit of all domains together, and so of one request to the server.
const MaxBytes = 4 << 20

// noDomains is the document that configures no domain. An empty text is refused instead, because it
// is more often an accident than the wish to delete all domains.
const noDomains = "[]"

// Parse compiles YAML documents and returns their domains, sorted by name. Documents that name the
// same domain are joined in their order.
//
// Errors and warnings refer to lines of data as "line N", and begin with one. Any text of the user
// in them is in double quotes. Parse returns at most 1,000 warnings (maxWarnings).
func Parse(data []byte, bounds limit.Bounds) (domains []*Domain, warnings []string, err error) {
	if data, err = yamldoc.Normalize(data); err != nil {
		return nil, nil, err
	}
	if err := yamldoc.CheckSize(data); err != nil { // Compile must accept what is stored, so ParseAll does not check
		return nil, nil, err
	}
	return parseAsWritten([]byte(respell(string(data))), bounds)
}

func parseAsWritten(data []byte, bounds limit.Bounds) (domains []*Domain, warnings []string, err error) {
	docs, err := yamldoc.ParseAll(data)
	if err != nil {
		return nil, nil, err
	}
	if len(docs) == 0 {
		return nil, nil, fmt.Errorf("%w: it needs a domain, or %s to delete all domains", yamldoc.ErrEmpty, noDomains)
	}
	p := parser{bounds: bounds, drafts: map[string]*draft{}}
	// Read the settings of all documents first, because they also hold for earlier documents.
	for _, doc := range docs {
		p.readDocument(doc)
	}
	for _, d := range p.order {
		d.Text = strings.Join(d.texts, yamldoc.Separator)
		if d.Policies && d.OnError == policy.OnErrorError {
			p.warnf(d.settings["on_error"].line, "on_error: error acts as closed in a domain with policies: true")
		}
		if f, given := d.settings[keysWord]; given && !d.Policies {
			p.failf(f.line, "%s needs policies: true, because only the policies read these keys", keysWord)
		}
		for _, list := range d.lists {
			d.root = p.readLevel(d.Domain, d.root, list, "", 1)
		}
		domains = append(domains, d.Domain)
	}
	if p.err != nil {
		return nil, nil, p.err
	}
	slices.SortFunc(domains, byName)
	return domains, p.sortedWarnings(), nil
}

// Compile compiles the Text of a domain again. It accepts the text of every domain that Parse has
// returned, whatever the bounds were, so that all nodes get the same result.
func Compile(text string) (*Domain, error) {
	domains, _, err := parseAsWritten([]byte(text), limit.Bounds{MaxLog: limit.MaxUnits})
	if err != nil {
		return nil, err
	}
	if len(domains) != 1 {
		return nil, fmt.Errorf("the text has %d domains; want one", len(domains))
	}
	return domains[0], nil
}

// parser holds the state of one call of Parse. After an error its methods keep returning values,
// which Parse discards.
type parser struct {
	report
	bounds limit.Bounds
	drafts map[string]*draft // by domain name
	order  []*draft          // in the order of the file
	nodes  int               // nodes so far, with aliases expanded
}

// draft collects the documents of one domain.
type draft struct {
	*Domain
	texts    []string
	lists    []field          // the descriptors of each document
	settings map[string]field // the first occurrence of each setting, such as charge
}

// readDocument adds a document to the draft of its domain.
func (p *parser) readDocument(doc yamldoc.Document) {
	if doc.Top.Kind == yaml.SequenceNode && len(doc.Top.Content) == 0 {
		return // noDomains
	}
	fields := p.readFields(doc.Top, inDocument)
	name := p.text(fields["domain"])
	if name == "" {
		p.failf(doc.Top.Line, "domain is missing or empty; every document needs one")
		return
	}
	d := p.drafts[name]
	if d == nil {
		d = &draft{Domain: &Domain{Name: name}, settings: map[string]field{}}
		p.drafts[name], p.order = d, append(p.order, d)
	}
	d.texts, d.lists = append(d.texts, doc.Text), append(d.lists, fields["descriptors"])
	set(p, d, fields["charge"], &d.ChargeAllowed, p.chargeAllowed)
	set(p, d, fields["shadow"], &d.Shadow, p.boolean)
	set(p, d, fields["headers"], &d.Headers, p.boolean)
	set(p, d, fields["on_error"], &d.OnError, p.onError)
	set(p, d, fields["policies"], &d.Policies, p.policies)
	set(p, d, fields[keysWord], &d.aliases, p.readAliases)
	d.NamesKeys = d.NamesKeys || fields[keysWord].value != nil
	d.NamesPolicies = d.NamesPolicies || fields["policies"].value != nil
}

// set reads a setting of the whole domain into target. Documents that give it must agree.
func set[T comparable](p *parser, d *draft, f field, target *T, read func(field) T) {
	if !f.given() {
		return
	}
	value := read(f)
	if first, ok := d.settings[f.word]; !ok {
		d.settings[f.word], *target = f, value
	} else if value != *target && f.value.Kind == yaml.MappingNode {
		p.failf(f.line, "%s differs from line %d, which sets it for the same domain", f.word, first.line)
	} else if value != *target {
		p.failf(f.line, "%s is %s, but line %d sets it to %s for the same domain", f.word, describe(f.value), first.line, describe(first.value))
	}
}

func (p *parser) chargeAllowed(f field) bool { return p.choice(f, "always", "allowed") == 1 }

func (p *parser) policies(f field) bool {
	if f.value.Kind == yaml.SequenceNode {
		p.failf(f.line, `policies must be true or false, got a list; "rlserver policies apply" reads a list of policies`)
	}
	return p.boolean(f)
}

// onError reads on_error with the values that a policy file allows.
func (p *parser) onError(f field) policy.OnError {
	if word := p.text(f); word == strings.ToLower(word) { // see respell
		usual := *f.value
		usual.Value = input.UsualFallback(word)
		f.value = &usual
	}
	values := []policy.OnError{policy.OnErrorOpen, policy.OnErrorClosed, policy.OnErrorLocal, policy.OnErrorError}
	return values[p.choice(f, "open", "closed", "local", "error")]
}

// plainValue matches what follows the name of a field, and captures a value that is one word, in quotes or not.
const plainValue = `(?:["']\s*:\s*|\s*:\s+)["']?([\w-]+)`

var (
	algoField    = regexp.MustCompile("algo" + plainValue)
	onErrorField = regexp.MustCompile("on_error" + plainValue)
)

// respell replaces the other spellings of algo and on_error by the usual ones. Raft stores a domain's text, which
// every node must compile, so the parser itself refuses them. All lines keep their numbers.
func respell(text string) string {
	text = replaceValues(text, algoField, func(word string) string {
		algorithm, err := limit.ParseAlgorithm([]byte(word))
		if err != nil || strings.EqualFold(word, algorithm.String()) {
			return word
		}
		return algorithm.String()
	})
	return replaceValues(text, onErrorField, func(word string) string {
		if input.UsualFallback(word) == word {
			return word
		}
		return strings.ToLower(word)
	})
}

func replaceValues(text string, field *regexp.Regexp, replace func(string) string) string {
	return field.ReplaceAllStringFunc(text, func(match string) string {
		value := field.FindStringSubmatch(match)[1]
		return strings.TrimSuffix(match, value) + replace(value)
	})
}
