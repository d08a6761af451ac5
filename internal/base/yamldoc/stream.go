package yamldoc

import (
	"bytes"
	"errors"
	"regexp"

	"github.com/rlserver/rlserver/internal/base/input"
)

const (
	// Separator is the line between two documents.
	Separator = "---\n"
	// End is the line that ends a document. Unlike Separator, it keeps all comments above it out of
	// the next document, so it suits the end of a file that others are appended to.
	End = "...\n"
)

var (
	startMarker = regexp.MustCompile(`^---[ \t\n]`)
	endMarker   = regexp.MustCompile(`^\.\.\.([ \t]+(#.*)?)?\n`)
	// noContent matches a directive, and a line with at most a start marker and a comment.
	noContent = regexp.MustCompile(`^(%|---\n|(---[ \t])?[ \t]*[#\n])`)
)

// Normalize decodes a file like input.Decode, and ends every line with \n, also the last one.
// Normalizing the result again changes nothing, so results can be joined and split at any line.
func Normalize(raw []byte) ([]byte, error) {
	text, err := input.Decode(raw)
	if err != nil {
		return nil, err
	}
	if !bytes.HasSuffix(text, []byte("\n")) {
		text = append(text, '\n')
	}
	return text, nil
}

// ParseAll is like Parse for a file with any number of documents. It skips empty documents. Line
// numbers count from the start of the file, and an alias can only refer to its own document.
//
// If the texts of any of the documents are joined with Separator, ParseAll returns the same texts
// and trees for the result.
func ParseAll(raw []byte) ([]Document, error) {
	text, err := Normalize(raw)
	if err != nil {
		return nil, err
	}
	var all []Document
	r := newResolver() // shared, so that maxExpansion limits the whole file
	for _, p := range split(text) {
		doc, err := r.parse(p.text, p.skipped)
		switch {
		case errors.Is(err, ErrEmpty):
		case err != nil:
			return nil, err
		case !IsNull(doc.Top):
			all = append(all, doc)
		}
	}
	return all, nil
}

// IsEmpty reports whether normalized text has only blank lines, comments and document markers.
func IsEmpty(text []byte) bool { return len(split(text)) == 0 }

// part is the text of one document, and the number of lines before it.
type part struct {
	text    []byte
	skipped int
}

// split cuts normalized text into documents. Comments and directives above the first --- of a
// document belong to it. Blank lines and bare --- lines at its start are dropped.
func split(text []byte) (parts []part) {
	var current part
	hasContent, lines := false, 0
	finish := func() {
		if hasContent {
			parts = append(parts, current)
		}
		current, hasContent = part{}, false
	}
	for line := range bytes.Lines(text) {
		lines++
		if endMarker.Match(line) {
			finish()
			continue
		}
		if hasContent && startMarker.Match(line) {
			finish()
		}
		if current.text == nil {
			if bare := string(bytes.TrimRight(line, " \t\n")); bare == "" || bare == "---" {
				continue
			}
			current.skipped = lines - 1
		}
		current.text = append(current.text, line...)
		hasContent = hasContent || !noContent.Match(line)
	}
	finish()
	return parts
}
