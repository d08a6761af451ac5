package yamldoc

import (
	"fmt"
	"slices"
	"strings"
	"unicode/utf8"

	"go.yaml.in/yaml/v3"
)

const (
	maxExpansion = 64 << 20 // bytes that all aliases together may add to a document
	nodeSize     = 8        // bytes that a node counts in addition to its text
)

// resolver replaces aliases and merge keys. It visits each node once, in the order
// of the document.
type resolver struct {
	sizes    map[*yaml.Node]int // expanded size of each finished node with an anchor
	expanded int                // bytes that aliases have added so far
	replaced bool               // bytes that were not UTF-8 have become U+FFFD
}

// resolve returns the node to use instead of node, and its expanded size.
func (r *resolver) resolve(node *yaml.Node) (*yaml.Node, int, error) {
	if node.Kind == yaml.AliasNode {
		size, finished := r.sizes[node.Alias]
		if !finished {
			return nil, 0, fmt.Errorf("line %d: alias *%s must refer to a value that ends before it", node.Line, node.Value)
		}
		if r.expanded += size; r.expanded > maxExpansion {
			return nil, 0, fmt.Errorf("line %d: aliases may add at most %d bytes to the document", node.Line, maxExpansion)
		}
		return node.Alias, size, nil
	}
	if r.replaced && strings.ContainsRune(node.Value, utf8.RuneError) {
		return nil, 0, fmt.Errorf("line %d: the text is not UTF-8; save it as UTF-8", node.Line)
	}
	size := nodeSize + len(node.Value)
	for i, child := range node.Content {
		child, childSize, err := r.resolve(child)
		if err != nil {
			return nil, 0, err
		}
		node.Content[i], size = child, size+childSize
	}
	if node.Anchor != "" {
		r.sizes[node] = size
	}
	if node.Kind == yaml.MappingNode && slices.ContainsFunc(node.Content, isMergeKey) {
		return node, size, merge(node)
	}
	return node, size, nil
}

func isMergeKey(node *yaml.Node) bool { return node.Tag == "!!merge" }

// merge replaces the << keys of a mapping with the fields that they refer to. The
// mapping's own fields win, and an earlier source wins over a later one.
func merge(mapping *yaml.Node) error {
	var fields, sources []*yaml.Node
	from := map[string]int{} // the index of each field's source; -1 for an own field
	for pair := range slices.Chunk(mapping.Content, 2) {
		key, value := pair[0], pair[1]
		if !isMergeKey(key) {
			fields, from[key.Value] = append(fields, pair...), -1
			continue
		}
		more := []*yaml.Node{value}
		if value.Kind == yaml.SequenceNode {
			more = value.Content
		}
		if slices.ContainsFunc(more, func(n *yaml.Node) bool { return n.Kind != yaml.MappingNode }) {
			return fmt.Errorf("line %d: << needs a mapping or a list of mappings, as in <<: *defaults", key.Line)
		}
		sources = append(sources, more...)
	}
	for i, source := range sources {
		for pair := range slices.Chunk(source.Content, 2) {
			// A duplicate within one source stays, so that the caller can report it.
			if first, taken := from[pair[0].Value]; !taken || first == i {
				fields, from[pair[0].Value] = append(fields, pair...), i
			}
		}
	}
	mapping.Content = fields
	return nil
}
