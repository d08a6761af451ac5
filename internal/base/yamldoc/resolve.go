package yamldoc

import (
	"fmt"
	"slices"

	"go.yaml.in/yaml/v3"

	"github.com/rlserver/rlserver/internal/base/yield"
)

const (
	maxExpansion = 64 << 20 // bytes that all aliases together may add to a file
	nodeSize     = 8        // bytes counted toward maxExpansion for each node, besides its text
)

// resolver replaces YAML aliases (*name) and merge keys (<<) with the values that they refer to. It
// visits each node once, in the order of the document.
type resolver struct {
	sizes    map[*yaml.Node]int // bytes of each resolved node with an &anchor, aliases expanded
	expanded int                // bytes that aliases have added so far
	skipped  int                // lines of the file before the current document
	slice    yield.Slice
}

func newResolver() *resolver { return &resolver{sizes: map[*yaml.Node]int{}} }

// resolve replaces the aliases and merge keys below node. It returns node itself, or the target if
// node is an alias, and the size of that subtree in bytes with all aliases expanded.
func (r *resolver) resolve(node *yaml.Node) (*yaml.Node, int, error) {
	r.slice.Check()
	node.Line += r.skipped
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

// merge replaces the << keys of a mapping with the fields of the mappings that they refer to (the
// sources). If a field name occurs more than once, the mapping's own field takes precedence,
// followed by the field of the earliest source.
func merge(mapping *yaml.Node) error {
	var fields, sources []*yaml.Node
	from := map[string]int{} // by field name: index in sources, or -1 if mapping itself has it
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
			// If one source mapping has a field twice, keep both, so that the caller of Parse can
			// report the duplicate.
			if first, taken := from[pair[0].Value]; !taken || first == i {
				fields, from[pair[0].Value] = append(fields, pair...), i
			}
		}
	}
	mapping.Content = fields
	return nil
}
