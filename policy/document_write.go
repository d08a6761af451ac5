package policy

import (
	"io"
	"slices"
	"strconv"

	"go.yaml.in/yaml/v3"

	"github.com/rlserver/rlserver/internal/base/yamldoc"
)

// node returns the policy as a YAML mapping, including its version unless that is 0.
func (p *Policy) node() *yaml.Node {
	node := &yaml.Node{Kind: yaml.MappingNode, Content: []*yaml.Node{textNode("name"), textNode(p.Name)}}
	for _, word := range Words() {
		values := word.Get(p)
		if len(values) == 0 {
			continue
		}
		var value *yaml.Node
		switch {
		case word.Values == 2:
			value = pairsNode(values)
		case word.Values == 0:
			value = &yaml.Node{Kind: yaml.ScalarNode, Tag: "!!bool", Value: "true"}
		case word.Number && values[0][0] != unlimited:
			value = &yaml.Node{Kind: yaml.ScalarNode, Tag: "!!int", Value: values[0][0]}
		default:
			value = valuesNode(values)
		}
		node.Content = append(node.Content, textNode(word.Field), value)
	}
	if p.Version != 0 {
		node.Content = append(node.Content, textNode("version"), &yaml.Node{Kind: yaml.ScalarNode, Tag: "!!int", Value: strconv.FormatUint(p.Version, 10)})
	}
	return node
}

func textNode(value string) *yaml.Node {
	return &yaml.Node{Kind: yaml.ScalarNode, Tag: "!!str", Value: value}
}

// valuesNode returns the last argument of each occurrence of an option: a text if there is one, and
// otherwise a list. A long list has a line for each item, so that a change of it is easy to review.
func valuesNode(occurrences [][]string) *yaml.Node {
	list := &yaml.Node{Kind: yaml.SequenceNode}
	for _, values := range paced(occurrences) {
		list.Content = append(list.Content, textNode(values[len(values)-1]))
	}
	switch n := len(list.Content); {
	case n == 1:
		return list.Content[0]
	case n <= maxNamed:
		list.Style = yaml.FlowStyle
	}
	return list
}

// pairsNode returns a mapping of names to valuesNode. Pairs with the same name must be neighbors.
func pairsNode(pairs [][]string) *yaml.Node {
	mapping := &yaml.Node{Kind: yaml.MappingNode, Style: yaml.FlowStyle}
	for len(pairs) > 0 {
		name := pairs[0][0]
		end := slices.IndexFunc(pairs, func(pair []string) bool { return pair[0] != name })
		if end < 0 {
			end = len(pairs)
		}
		if end > maxNamed {
			mapping.Style = 0
		}
		mapping.Content = append(mapping.Content, textNode(name), valuesNode(pairs[:end]))
		pairs = pairs[end:]
	}
	return mapping
}

// WriteYAML writes the policies as a YAML document that CheckSet can read back.
func WriteYAML(w io.Writer, set []*Rule) error {
	list := &yaml.Node{Kind: yaml.SequenceNode}
	for _, r := range set {
		list.Content = append(list.Content, r.node())
	}
	encoder := yaml.NewEncoder(w)
	encoder.SetIndent(2)
	top := &yaml.Node{Kind: yaml.MappingNode, Content: []*yaml.Node{{Kind: yaml.ScalarNode, Value: "policies"}, list}}
	if err := encoder.Encode(top); err != nil {
		return err
	}
	return encoder.Close()
}

// AppendJSON appends the policy as a JSON object, which ReadOne reads.
func (p *Policy) AppendJSON(dst []byte) []byte { return appendJSON(dst, p.node()) }

// WriteJSON writes the policies as a JSON document that CheckSet can read back.
func WriteJSON(w io.Writer, set []*Rule) error {
	text := []byte(`{"policies": [`)
	for i, r := range set {
		if i > 0 {
			text = append(text, ',')
		}
		text = r.AppendJSON(append(text, '\n'))
	}
	_, err := w.Write(append(text, "\n]}\n"...))
	return err
}

func appendJSON(dst []byte, node *yaml.Node) []byte {
	brackets := "[]"
	switch {
	case node.Tag == "!!str":
		return yamldoc.AppendJSONString(dst, node.Value)
	case node.Kind == yaml.ScalarNode:
		return append(dst, node.Value...)
	case node.Kind == yaml.MappingNode:
		brackets = "{}"
	}
	dst = append(dst, brackets[0])
	for i, item := range paced(node.Content) {
		if node.Kind == yaml.MappingNode && i%2 == 1 {
			dst = append(dst, ": "...)
		} else if i > 0 {
			dst = append(dst, ", "...)
		}
		dst = appendJSON(dst, item)
	}
	return append(dst, brackets[1])
}
