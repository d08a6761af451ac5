package policy

import (
	"errors"
	"slices"
	"strconv"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/rlserver/rlserver/internal/base/input"
	"github.com/rlserver/rlserver/internal/base/yamldoc"
)

// readRule compiles the policy in a YAML mapping. On error, line is the line number of the invalid
// field.
func readRule(node *yaml.Node, name string, words []Word, compile func(Policy) (*Rule, error)) (rule *Rule, line int, err error) {
	if node.Kind != yaml.MappingNode {
		return nil, node.Line, errors.New("a policy must be a mapping of its fields, such as name, limit and window")
	}
	p := Policy{Name: name}
	seen := map[string]bool{}
	for pair := range slices.Chunk(node.Content, 2) {
		key, value := pair[0], pair[1]
		if seen[key.Value] {
			return nil, key.Line, invalidf(key.Value, "is given twice")
		}
		seen[key.Value] = true
		if err := readField(&p, words, key.Value, value, name); err != nil {
			return nil, key.Line, err
		}
	}
	rule, err = compile(p)
	if e, ok := errors.AsType[*Error](err); ok {
		return nil, lineOf(node, words, e.Word, e.value), err
	}
	return rule, node.Line, err
}

// lineOf returns the line number of an option such as BURST or `ATTR country` in a policy's YAML
// mapping, or that of item if the option is a list with it. If the option is absent, it returns the
// policy's first line.
func lineOf(node *yaml.Node, words []Word, word, item string) int {
	path := strings.Split(word, " ")
	if i := slices.IndexFunc(words, func(w Word) bool { return w.Name == path[0] }); i >= 0 {
		path[0] = words[i].Field
	}
	line := node.Line
	for _, field := range path {
		for pair := range slices.Chunk(node.Content, 2) {
			if node.Kind == yaml.MappingNode && pair[0].Value == field {
				line, node = pair[0].Line, pair[1]
				break
			}
		}
	}
	if i := slices.IndexFunc(node.Content, func(n *yaml.Node) bool { return n.Value == item }); i >= 0 && item != "" && node.Kind == yaml.SequenceNode {
		return node.Content[i].Line
	}
	return line
}

func readField(p *Policy, words []Word, field string, value *yaml.Node, name string) error {
	switch field {
	case "name":
		if err := requireScalar(field, value); err != nil {
			return err
		}
		if name != "" && value.Value != name {
			return invalidf("name", "must be %s, got %s", quote(name), quote(value.Value))
		}
		p.Name = value.Value
		return nil
	case "version":
		return nil
	}
	i := slices.IndexFunc(words, func(w Word) bool { return w.Field == field })
	if i < 0 {
		return unknownField(field, value, words)
	}
	err := words[i].read(p, value)
	if e, ok := errors.AsType[*Error](err); ok && e.Word == words[i].Name {
		return &Error{Word: field, Msg: e.Msg}
	}
	return err
}

func unknownField(field string, value *yaml.Node, words []Word) error {
	all := []string{"name"}
	for _, word := range words {
		all = append(all, word.Field)
	}
	hint := ""
	if near := input.Nearest(field, all...); near != "" {
		hint = "; did you mean " + near + "?"
	} else if yamldoc.IsNull(value) { // within { }, a comma begins the next field
		hint = "; put several values in brackets, as in per: [client, path.1]"
	}
	return invalidf(quote(field), "is not a policy field; the fields are %s%s", strings.Join(all, ", "), hint)
}

// requireScalar returns an error if value is a list, a mapping or null.
func requireScalar(word string, value *yaml.Node) error {
	switch {
	case yamldoc.IsNull(value):
		return invalidf(word, "has no value; it must be one value")
	case value.Kind != yaml.ScalarNode:
		return invalidf(word, "must be one value")
	}
	return nil
}

// read sets this option in p from the value of a YAML field.
func (w *Word) read(p *Policy, value *yaml.Node) error {
	switch {
	case w.Values == 2:
		return w.readPairs(p, value)
	case w.Repeat && value.Kind == yaml.SequenceNode:
		return w.readItems(p, w.Name, value)
	case w.List && value.Kind == yaml.SequenceNode:
		return w.readNames(p, value)
	}
	if err := requireScalar(w.Name, value); err != nil {
		return err
	}
	text := value.Value
	switch {
	case w.Values == 0:
		given, err := input.Bool(text)
		if err != nil {
			return invalidf(w.Name, "must be true or false, got %s", quote(text))
		}
		if !given {
			return nil
		}
		return w.Set(p, nil)
	// Convert numbers such as 1_000 or 2e3 to plain digits. A window can be a number of seconds.
	case w.Number, w.Field == "window":
		if n, err := input.Int(text); err == nil {
			text = strconv.FormatInt(n, 10)
		}
	}
	return w.Set(p, [][]byte{[]byte(text)})
}

// readNames sets PER or FAIR from a YAML list of attribute names. An empty list stands for -.
func (w *Word) readNames(p *Policy, list *yaml.Node) error {
	var names []string
	for _, item := range list.Content {
		if !yamldoc.IsValue(item) {
			return invalidf(w.Name, "must be a list of names; the item in line %d is not a name", item.Line)
		}
		names = append(names, item.Value)
	}
	if len(names) == 0 {
		names = []string{sharedBucket}
	}
	return w.Set(p, [][]byte{[]byte(strings.Join(names, ","))})
}

// readItems sets the option once for each item of a YAML list, which follows the values in before. Errors
// are about word.
func (w *Word) readItems(p *Policy, word string, list *yaml.Node, before ...[]byte) error {
	if len(list.Content) == 0 {
		return emptyListError(word)
	}
	for _, item := range paced(list.Content) {
		if !yamldoc.IsValue(item) || item.Value == "" {
			return invalidf(word, "must be one value or a list of values; the item in line %d is not a value "+
				"(put an IPv6 address in quotes)", item.Line)
		}
		if err := w.Set(p, append(slices.Clip(before), []byte(item.Value))); err != nil {
			return err
		}
	}
	return nil
}

// readPairs sets the option once for each pattern of a YAML mapping {name: pattern, name: [pattern, ...]}.
func (w *Word) readPairs(p *Policy, value *yaml.Node) error {
	const want = "must be a mapping of names and patterns"
	if value.Kind != yaml.MappingNode {
		return invalidf(w.Name, want)
	}
	seen := map[string]bool{}
	for pair := range slices.Chunk(value.Content, 2) {
		name, pattern := pair[0], pair[1]
		if seen[name.Value] {
			return invalidf(w.Name, "%s is given twice; write its values as one list", quote(name.Value))
		}
		seen[name.Value] = true
		if pattern.Kind == yaml.SequenceNode {
			if err := w.readItems(p, quote(name.Value), pattern, []byte(name.Value)); err != nil {
				return invalidf(w.Name, "in line %d: %v", name.Line, err)
			}
			continue
		}
		if err := requireScalar(quote(name.Value), pattern); err != nil {
			return invalidf(w.Name, "%s; in line %d, %v", want, name.Line, err)
		}
		if err := w.Set(p, [][]byte{[]byte(name.Value), []byte(pattern.Value)}); err != nil {
			return err
		}
	}
	return nil
}
