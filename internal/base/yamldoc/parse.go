package yamldoc

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"regexp"
	"sort"
	"strconv"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/rlserver/rlserver/internal/base/input"
	"github.com/rlserver/rlserver/internal/base/yield"
)

// ErrEmpty is returned for a document without content.
var ErrEmpty = errors.New("line 1: the document is empty")

// Parse parses a YAML or JSON document in UTF-8 or UTF-16, and returns its top node. Callers must
// not change the tree, because a node that a YAML alias refers to appears in several places. Errors
// name the line.
func Parse(raw []byte) (*yaml.Node, error) {
	text, err := input.Decode(raw)
	if err != nil {
		return nil, err
	}
	if err := CheckSize(text); err != nil {
		return nil, err
	}
	doc, err := newResolver().parse(text, 0)
	return doc.Top, err
}

// Document is one parsed document.
type Document struct {
	Top     *yaml.Node
	Text    string // the source as valid UTF-8, with its comments
	Skipped int    // the number of lines before Text in its file
}

// parse parses one decoded document. skipped is the number of lines before it in its file.
func (r *resolver) parse(text []byte, skipped int) (Document, error) {
	r.skipped = skipped
	var top *yaml.Node
	var err error
	if json.Valid(text) { // the YAML parser refuses some JSON
		top, err = parseJSON(text)
	} else {
		top, err = parseYAML(text, skipped)
	}
	if err != nil {
		return Document{}, locate(text, skipped, err)
	}
	top, _, err = r.resolve(top)
	return Document{Top: top, Text: string(text), Skipped: skipped}, err
}

// IsNull reports whether a value is missing or null.
func IsNull(node *yaml.Node) bool { return node.Kind == yaml.ScalarNode && node.Tag == "!!null" }

// IsValue reports whether a node is a single value other than null.
func IsValue(node *yaml.Node) bool { return node.Kind == yaml.ScalarNode && !IsNull(node) }

// parseYAML returns the top node of the only non-empty YAML document in text. It skips empty
// documents, such as the one after a trailing ---, and fails unless exactly one document remains.
func parseYAML(text []byte, skipped int) (top *yaml.Node, err error) {
	decoder := yaml.NewDecoder(&yieldingReader{text: bytes.NewReader(text)})
	for {
		var part yaml.Node
		switch err := decoder.Decode(&part); {
		case errors.Is(err, io.EOF) && top == nil:
			return nil, ErrEmpty
		case errors.Is(err, io.EOF):
			return top, nil
		case err != nil:
			return nil, err
		case IsNull(part.Content[0]):
		case top != nil:
			return nil, fmt.Errorf("line %d: the document has more than one part: one is allowed", skipped+part.Line)
		default:
			top = part.Content[0]
		}
	}
}

// yieldingReader makes the YAML parser yield to decisions, which reads a few hundred bytes at a time.
type yieldingReader struct {
	text  io.Reader
	slice yield.Slice
}

// Read implements io.Reader.
func (r *yieldingReader) Read(b []byte) (int, error) {
	r.slice.Check()
	return r.text.Read(b)
}

var (
	jsonStart    = regexp.MustCompile(`^\s*\{\s*"`)
	syntaxPrefix = regexp.MustCompile(`^yaml: (?:line (\d+): )?`)
)

// maxLocated is the size, in bytes, of the largest document that locate parses repeatedly to find
// the line of a YAML syntax error.
const maxLocated = 1 << 20

// locate rewrites the syntax error err so that it names the faulty line of text. The YAML parser
// often names only the start of the enclosing list, so locate searches for the smallest n for which
// the first n lines cause the same error.
func locate(text []byte, skipped int, err error) error {
	prefix := syntaxPrefix.FindStringSubmatch(err.Error())
	if prefix == nil {
		return err
	}
	if syntax, ok := errors.AsType[*json.SyntaxError](json.Unmarshal(text, new(struct{}))); ok && jsonStart.Match(text) {
		return fmt.Errorf("line %d: invalid JSON: %w", skipped+input.LineAt(text, int(syntax.Offset)-1), syntax)
	}
	line, _ := strconv.Atoi(prefix[1]) // 0 if the parser names no line
	if len(text) <= maxLocated {
		lines := bytes.SplitAfter(text, []byte("\n"))
		line = sort.Search(len(lines), func(n int) bool {
			_, early := parseYAML(bytes.Join(lines[:n], nil), skipped)
			return early != nil && early.Error() == err.Error()
		})
	}
	return fmt.Errorf("line %d: invalid YAML: %s; align fields with plain spaces, start comments with #, and quote values with special characters",
		skipped+max(line, 1), strings.TrimPrefix(err.Error(), prefix[0]))
}

// MaxItems limits the names, values and comments of a text, each of which takes about 200 bytes in a tree. It leaves
// room for a list of a million addresses, and for all of Envoy's descriptors.
const MaxItems = 1_200_000

// CheckSize fails if decoded text has more than MaxItems. The YAML parser cannot stop at a number of nodes, so
// CheckSize counts the punctuation that begins them. That is exact for JSON, and an estimate for YAML.
func CheckSize(text []byte) error {
	isJSON, inString, items := json.Valid(text), false, 0
	var slice yield.Slice
	for i := 0; i < len(text); i++ {
		endsWord := i+1 == len(text) || text[i+1] <= ' ' || text[i+1] > '~' // YAML has line ends beyond ASCII
		afterQuote := i > 0 && (text[i-1] == '"' || text[i-1] == '\'')
		endsName := text[i] == ':' && (endsWord || afterQuote)
		switch c := text[i]; {
		case inString && c == '\\':
			i++
		case isJSON && c == '"':
			inString = !inString
		case inString:
		case c == ',', c == '[', c == '{', c == '-' && endsWord, isJSON && endsName:
			slice.Check()
			items++
		case c == '#' && (i == 0 || text[i-1] != '#'):
			items++
		case c == '?', endsName:
			items += 2
		}
		if items > MaxItems {
			return fmt.Errorf("line %d: a document may have at most %d names, values and comments", input.LineAt(text, i), MaxItems)
		}
	}
	return nil
}
