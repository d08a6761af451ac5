package cli

import (
	"context"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/rlserver/rlserver/internal/base/yamldoc"
	"github.com/rlserver/rlserver/policy/envoyconfig"
)

// domainChoice holds the texts that `rlserver envoy` takes from its files.
type domainChoice struct {
	texts   domainTexts
	size    int              // of the texts when they are joined
	taken   map[string]bool  // the names of their domains
	damaged map[string]error // by domain name: the mistake for which an optional text was skipped
}

// chooseDomains takes all texts that are not optional, and fails if they have a mistake. Then it adds
// each optional text that is valid and has only new domains. skipped has the reasons for the
// others, also after an error.
func chooseDomains(paths []string, files []domainFile) (c *domainChoice, skipped []string, err error) {
	c = &domainChoice{taken: map[string]bool{}, damaged: map[string]error{}}
	var required, optional domainTexts
	for _, file := range files {
		for _, text := range file.unpack() {
			switch {
			case text.unusable != "":
				skipped = append(skipped, text.unusable)
			case text.optional:
				optional = append(optional, text)
			default:
				required = append(required, text)
			}
		}
	}
	if len(required) > 0 {
		domains, _, err := required.parse(anyBounds())
		if err != nil {
			return nil, skipped, err
		}
		c.take(required, domains)
	}
	for _, text := range optional {
		if err := c.takeOptional(text); err != nil {
			skipped = append(skipped, err.Error())
		}
	}
	switch where := describePaths(paths); {
	case len(files) == 0:
		return nil, skipped, fmt.Errorf("there is no *.yaml or *.yml file in %s, nor any other file", where)
	case len(c.texts) == 0:
		return nil, skipped, fmt.Errorf("there is no domain in %s", where)
	}
	return c, skipped, nil
}

func describePaths(paths []string) string {
	if text := strings.Join(paths, ", "); text != "-" {
		return text
	}
	return "standard input"
}

func (c *domainChoice) take(texts domainTexts, domains []*envoyconfig.Domain) {
	c.texts = append(c.texts, texts...)
	for _, text := range texts {
		c.size += text.size()
	}
	for _, d := range domains {
		c.taken[d.Name] = true
	}
}

// domainName finds the names of domains in a text that cannot be parsed.
var domainName = regexp.MustCompile(`(?m)(?:^|[{,\s])["']?domain["']?\s*:\s*["']?([^\s"',}]+)`)

// takeOptional takes a text, or returns why it must be skipped.
func (c *domainChoice) takeOptional(text domainFile) error {
	texts := domainTexts{text}
	domains, _, err := texts.parse(anyBounds())
	if err == nil && c.size+text.size() > maxDomainBytes {
		err = errTooManyBytes(text.name)
	}
	if err != nil {
		for _, match := range domainName.FindAllStringSubmatch(text.text, -1) {
			c.damaged[match[1]] = err
		}
		return err
	}
	if len(domains) == 0 {
		return errors.New(text.name + " has no domain")
	}
	for _, d := range domains {
		if c.taken[d.Name] {
			return fmt.Errorf("%s repeats the domain %q", text.name, d.Name)
		}
	}
	c.take(texts, domains)
	return nil
}

const envoyCheckHelp = `It reads the same PATHs as rlserver envoy apply. Warnings, also those of skipped
files, go to standard error and do not change the exit code.

Example:
  rlserver envoy check ratelimit/config
`

func checkDomains(c *call) action {
	bounds := c.maxLogFlag()
	return func(context.Context) error {
		files, err := readDomainFiles(c.words, c.Stdin)
		if err != nil {
			return err
		}
		chosen, skipped, err := chooseDomains(c.words, files)
		c.warn("skipped: ", skipped)
		if err != nil {
			return err
		}
		domains, warnings, err := chosen.texts.parse(*bounds)
		if err != nil {
			return err
		}
		if err := envoyconfig.NewSet(domains).CheckSize(); err != nil {
			return err
		}
		chosen.texts.printWarnings(c.Stderr, warnings)
		fmt.Fprintf(c.Stdout, "%s is ok (domains: %d)\n", describePaths(c.words), len(domains))
		return nil
	}
}

// unpack returns the texts with domains in a file. That is the file itself, unless it is a
// Kubernetes manifest. Then the texts are the entries of its ConfigMaps, and its documents that are
// no Kubernetes object. An entry without a domain is returned as unusable.
func (f domainFile) unpack() (texts []domainFile) {
	if !strings.Contains(f.text, "apiVersion") || yamldoc.CheckSize([]byte(f.text)) != nil {
		return []domainFile{f}
	}
	docs, _ := yamldoc.ParseAll([]byte(f.text)) // a later step reports the error
	if !slices.ContainsFunc(docs, isObject) {
		return []domainFile{f}
	}
	for _, doc := range docs {
		if isObject(doc) {
			texts = append(texts, f.unpackObject(doc.Top, "")...)
		} else {
			texts = append(texts, domainFile{name: f.name, text: doc.Text, skipped: doc.Skipped, optional: f.optional})
		}
	}
	if len(texts) == 0 {
		f.unusable = f.name + " has no object with kind: ConfigMap and data"
		return []domainFile{f}
	}
	return texts
}

// isObject reports whether a document is a Kubernetes object.
func isObject(doc yamldoc.Document) bool {
	return has(doc.Top, "apiVersion") && has(doc.Top, "kind") && !has(doc.Top, "domain")
}

// unpackObject returns the entries of a ConfigMap, or of the ConfigMaps in a list. kind applies if
// the object names none, as in a ConfigMapList.
func (f domainFile) unpackObject(object *yaml.Node, kind string) (texts []domainFile) {
	if has(object, "kind") {
		kind = valueOf(object, "kind").Value
	}
	if itemKind, isList := strings.CutSuffix(kind, "List"); isList {
		for _, item := range valueOf(object, "items").Content {
			texts = append(texts, f.unpackObject(item, itemKind)...)
		}
	}
	if kind != "ConfigMap" {
		return texts
	}
	for _, pair := range pairs(valueOf(object, "data")) {
		if !strings.HasPrefix(pair[0].Value, ".") {
			texts = append(texts, f.entry(pair[0], pair[1]))
		}
	}
	for _, pair := range pairs(valueOf(object, "binaryData")) {
		texts = append(texts, domainFile{unusable: fmt.Sprintf("%s: key %q is in binaryData", f.name, pair[0].Value)})
	}
	return texts
}

// entry returns an entry of a ConfigMap's data.
func (f domainFile) entry(key, value *yaml.Node) domainFile {
	entry := domainFile{name: fmt.Sprintf("%s: key %q", f.name, key.Value), skipped: value.Line, optional: f.optional}
	text, err := yamldoc.Normalize([]byte(value.Value))
	switch {
	case value.Kind != yaml.ScalarNode:
		entry.unusable = entry.name + " is not a text; write | after its colon"
	case err != nil || !isMeantAsDomain(text):
		entry.unusable = entry.name + " has no domain"
	case value.Style&yaml.LiteralStyle == 0: // only after a | are the text's lines those of the file
		entry.name = fmt.Sprintf("%s: line %d: the text of key %q", f.name, value.Line, key.Value)
		entry.skipped = 0
	}
	entry.text = string(text)
	return entry
}

// domainWords matches the fields that mark a text with a syntax error as a domain.
var domainWords = regexp.MustCompile(`(?m)^(domain|descriptors) *:|"(domain|descriptors)" *:`)

// isMeantAsDomain tells a domain, which may have mistakes, from the settings of other programs.
func isMeantAsDomain(text []byte) bool {
	if yamldoc.CheckSize(text) != nil {
		return domainWords.Match(text)
	}
	docs, err := yamldoc.ParseAll(text)
	if err != nil {
		return domainWords.Match(text)
	}
	return slices.ContainsFunc(docs, func(doc yamldoc.Document) bool {
		return has(doc.Top, "domain") || has(doc.Top, "descriptors")
	})
}

// pairs returns the keys and values of a mapping, and nothing for any other node.
func pairs(node *yaml.Node) [][]*yaml.Node {
	if node.Kind != yaml.MappingNode {
		return nil
	}
	return slices.Collect(slices.Chunk(node.Content, 2))
}

// valueOf returns the value of a key in a mapping, or the zero node.
func valueOf(node *yaml.Node, key string) *yaml.Node {
	for _, pair := range pairs(node) {
		if pair[0].Value == key {
			return pair[1]
		}
	}
	return new(yaml.Node)
}

func has(node *yaml.Node, key string) bool { return !valueOf(node, key).IsZero() }
