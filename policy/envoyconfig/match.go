package envoyconfig

import (
	"crypto/sha256"
	"encoding/binary"
	"strings"

	"github.com/rlserver/rlserver/internal/base/input"
	"github.com/rlserver/rlserver/internal/base/wire"
)

// Entry is one element of a descriptor.
type Entry = input.Pair

// level holds the children of a node, or the top nodes of a domain, by key.
type level map[string]*siblings

// siblings holds the nodes of one level that have the same key.
type siblings struct {
	byValue  map[string]*node // all nodes; the one without a value is under ""
	patterns []pattern        // the nodes with * in their value, in the order of the file
	searches int              // number of patterns with text between two stars
}

type node struct {
	value    string
	shared   bool  // share_threshold: all values that match use one bucket
	rule     *Rule // nil if the node has no rate_limit
	children level
	line     int // in the text that was parsed, for errors
}

// Match returns the rule for a descriptor, or nil, and the number of entries that matched a node.
// If an entry matches a node with share_threshold, Match overwrites the entry's Value with the
// node's pattern, as AppendBucket needs it. Match does not allocate.
func (d *Domain) Match(entries []Entry) (rule *Rule, matched int) {
	current := d.root
	for i := range entries {
		n := current.find(entries[i])
		if n == nil {
			return nil, i
		}
		if n.shared {
			entries[i].Value = n.value
		}
		rule, current = n.rule, n.children
	}
	return rule, len(entries)
}

// find returns the node with the entry's value, or otherwise the first one whose pattern matches,
// or otherwise the one without a value. It returns nil if there is none.
func (l level) find(e Entry) *node {
	s := l[e.Key]
	if s == nil {
		return nil
	}
	if e.Value != "" {
		if n := s.byValue[e.Value]; n != nil {
			return n
		}
	}
	for i := range s.patterns {
		if p := &s.patterns[i]; p.matches(e.Value) {
			return p.node
		}
	}
	return s.byValue[""]
}

// pattern is a value in which each * matches any bytes, or none.
type pattern struct {
	prefix, suffix string   // the text before the first star and after the last one
	inner          []string // the non-empty texts between stars
	node           *node
}

// newPattern returns the pattern of a node whose value contains a star.
func newPattern(n *node) pattern {
	first, last := strings.IndexByte(n.value, '*'), strings.LastIndexByte(n.value, '*')
	inner := strings.FieldsFunc(n.value[first:last], func(c rune) bool { return c == '*' })
	return pattern{prefix: n.value[:first], suffix: n.value[last+1:], inner: inner, node: n}
}

// matches reports whether value fits the pattern. It never backtracks, because the first occurrence
// of an inner text leaves the most of value for the following ones.
func (p *pattern) matches(value string) bool {
	rest, ok := strings.CutPrefix(value, p.prefix)
	if ok {
		rest, ok = strings.CutSuffix(rest, p.suffix)
	}
	for i := 0; ok && i < len(p.inner); i++ {
		_, rest, ok = strings.Cut(rest, p.inner[i])
	}
	return ok
}

// maxBucket is the length of the longest bucket key that is not hashed, in bytes.
const maxBucket = 512

// AppendBucket appends the key of the bucket that counts a descriptor. window is in nanoseconds.
// The key does not depend on the limit, so changing a limit keeps its counts.
//
// The key begins with a zero byte, which no policy's bucket key does. A key of over 512 bytes
// (maxBucket) is replaced by two zero bytes and its SHA-256.
func (d *Domain) AppendBucket(dst []byte, window int64, entries []Entry) []byte {
	if d.Policies { // the hashes in a client's record then lead to its buckets
		entries = withHashes(entries)
	}
	start := len(dst)
	dst = wire.AppendBytes(append(dst, 0), d.Name)
	dst = binary.AppendVarint(dst, window)
	for _, e := range entries {
		dst = wire.AppendBytes(wire.AppendBytes(dst, e.Key), e.Value)
	}
	if len(dst)-start <= maxBucket {
		return dst
	}
	sum := sha256.Sum256(dst[start:])
	return append(append(dst[:start], 0, 0), sum[:]...)
}
