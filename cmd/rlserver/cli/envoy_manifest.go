package cli

import (
	"fmt"
	"regexp"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/rlserver/rlserver/internal/base/yamldoc"
)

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
