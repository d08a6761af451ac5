package cli

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/rlserver/rlserver/internal/base/input"
	"github.com/rlserver/rlserver/internal/base/yamldoc"
	"github.com/rlserver/rlserver/limit"
	"github.com/rlserver/rlserver/policy/envoyconfig"
)

// domainFile is one file of `rlserver envoy`, or a part of one.
type domainFile struct {
	name    string // for messages
	text    string // from yamldoc.Normalize, so that files in different encodings can be joined
	skipped int    // lines of the file before text

	optional bool   // a mistake in it is only a warning, because it may have another purpose
	unusable string // the warning with which it is skipped, or ""
}

// size returns the bytes that f adds to joined texts.
func (f domainFile) size() int { return len(f.text) + len(yamldoc.End) }

// maxDomainBytes limits the sum of domainFile.size. No yamldoc.End follows the last text.
const maxDomainBytes = envoyconfig.MaxBytes + len(yamldoc.End)

func errTooManyBytes(name string) error {
	return fmt.Errorf("with %s, the files are longer than %d bytes, the server's limit for all domains together",
		name, envoyconfig.MaxBytes)
}

// readDomainFiles reads files and directories in the given order.
func readDomainFiles(paths []string, stdin io.Reader) (files []domainFile, err error) {
	for _, path := range paths {
		listed, err := listFiles(path)
		if err != nil {
			return nil, err
		}
		files = append(files, listed...)
	}
	// A file below one PATH may also belong to another.
	required := map[string]bool{}
	for _, f := range files {
		required[f.name] = required[f.name] || !f.optional
	}
	files = slices.DeleteFunc(files, func(f domainFile) bool { return f.optional && required[f.name] })
	for i := range files {
		switch f := &files[i]; {
		case f.unusable != "":
		case f.optional:
			if err := f.readOptional(); err != nil {
				if !f.optional {
					return nil, err
				}
				f.text, f.unusable = "", err.Error()
			}
		default:
			if err := f.read(stdin); err != nil {
				return nil, err
			}
		}
	}
	return files, nil
}

func (f *domainFile) read(stdin io.Reader) error {
	name, file, err := readArgument(f.name, stdin)
	if err != nil {
		if domainWords.Match(bytes.ReplaceAll(file.Raw, []byte{0}, nil)) {
			f.optional = false // to skip a domain in another encoding would delete it
		}
		return err
	}
	text, err := yamldoc.Normalize(file.Text)
	if err != nil {
		return fmt.Errorf("%s: %w", name, err)
	}
	f.name, f.text = name, string(text)
	return nil
}

// readOptional is like read, but fails early for a file that cannot hold a domain.
func (f *domainFile) readOptional() error {
	switch info, err := os.Stat(f.name); {
	case err != nil:
		return err
	case !info.Mode().IsRegular(): // reading a pipe could wait forever
		return errors.New(f.name + " is not a regular file")
	case info.Size() > input.MaxFile:
		return fmt.Errorf("%s is %w", f.name, input.ErrTooLong)
	}
	if err := f.read(strings.NewReader("")); err != nil {
		return err
	}
	if !strings.Contains(f.text, "domain") {
		return errors.New(f.name + " has no domain")
	}
	return nil
}

// domainTexts are the texts of one request to the server.
type domainTexts []domainFile

// join returns the request's body.
func (texts domainTexts) join() (body []byte) {
	for i, f := range texts {
		if i > 0 {
			body = append(body, yamldoc.End...)
		}
		body = append(body, f.text...)
	}
	return body
}

// anyBounds accepts any size of a sliding log, because only the server knows its --max-log.
func anyBounds() limit.Bounds { return limit.Bounds{MaxLog: limit.MaxUnits} }

// parse is envoyconfig.Parse for the joined texts. Its errors name the files.
func (texts domainTexts) parse(bounds limit.Bounds) (domains []*envoyconfig.Domain, warnings []string, err error) {
	size := 0
	for _, f := range texts {
		if size += f.size(); size > maxDomainBytes {
			return nil, nil, errTooManyBytes(f.name)
		}
		// Refuse an empty file, because it may be half written, and its domain would be deleted.
		if yamldoc.IsEmpty([]byte(f.text)) {
			return nil, nil, fmt.Errorf("%s is empty: it needs a domain, or [] for none", f.name)
		}
	}
	if domains, warnings, err = envoyconfig.Parse(texts.join(), bounds); err != nil {
		return nil, nil, errors.New(texts.locateLines(err.Error()))
	}
	return domains, warnings, nil
}

// printWarnings prints warnings about the joined texts.
func (texts domainTexts) printWarnings(w io.Writer, warnings []string) {
	for _, warning := range warnings {
		fmt.Fprintf(w, "warning: %s\n", input.Visible(texts.locateLines(warning)))
	}
}

// lineOrQuote matches a line number in a message. It also matches quoted text, so that the user's
// values are skipped.
var lineOrQuote = regexp.MustCompile(`"(?:\\.|[^"\\])*"|\bline (\d+)(:?)`)

// locateLines rewrites the line numbers in a message about the joined texts, so that
// they name the user's file and its line.
func (texts domainTexts) locateLines(message string) string {
	return lineOrQuote.ReplaceAllStringFunc(message, func(match string) string {
		parts := lineOrQuote.FindStringSubmatch(match)
		line, err := strconv.Atoi(parts[1])
		if err != nil {
			return match
		}
		i := 0
		for ; i < len(texts)-1; i++ {
			lines := strings.Count(texts[i].text, "\n") + 1 // including the yamldoc.End after it
			if line <= lines {
				break
			}
			line -= lines
		}
		line += texts[i].skipped
		if parts[2] == "" {
			return fmt.Sprintf("line %d of %s", line, texts[i].name)
		}
		return fmt.Sprintf("%s: line %d:", texts[i].name, line)
	})
}

// isYAMLName reports whether a file must be valid if it lies directly in a directory that is a PATH.
func isYAMLName(name string) bool {
	return filepath.Ext(name) == ".yaml" || filepath.Ext(name) == ".yml"
}

// listFiles returns the files of a PATH, without their texts. For a directory, these are the files
// below it, the nearest first. It follows links, and skips names that begin with a dot, because
// Kubernetes keeps a second copy of a ConfigMap's files under such names.
func listFiles(path string) (files []domainFile, err error) {
	if path == "-" || !isDirectory(path) {
		return []domainFile{{name: path}}, nil
	}
	visited := ancestors(path)
	for queue := []string{path}; len(queue) > 0; queue = queue[1:] {
		dir := queue[0]
		entries, err := os.ReadDir(dir)
		if err != nil && dir == path {
			return nil, err
		}
		if err != nil {
			files = append(files, domainFile{name: dir, optional: true, unusable: err.Error()})
		}
		// Of two files with one domain the first counts, which should be b.yaml rather than b.bak.
		slices.SortStableFunc(entries, func(a, b os.DirEntry) int { return cmp.Compare(rank(a), rank(b)) })
		for _, entry := range entries {
			switch name := filepath.Join(dir, entry.Name()); {
			case strings.HasPrefix(entry.Name(), "."):
			case !isDirectory(name):
				files = append(files, domainFile{name: name, optional: dir != path || !isYAMLName(name)})
			case !visited[realPath(name)]:
				visited[realPath(name)] = true
				queue = append(queue, name)
			}
		}
	}
	return files, nil
}

func rank(entry os.DirEntry) int {
	if isYAMLName(entry.Name()) {
		return 0
	}
	return 1
}

// ancestors returns the real paths of dir and of all directories above it. A link to one is a loop.
func ancestors(dir string) map[string]bool {
	all := map[string]bool{}
	for dir = realPath(dir); !all[dir]; dir = filepath.Dir(dir) {
		all[dir] = true
	}
	return all
}

// realPath returns an absolute path without links, as far as that is possible.
func realPath(path string) string {
	if absolute, err := filepath.Abs(path); err == nil {
		path = absolute
	}
	if resolved, err := filepath.EvalSymlinks(path); err == nil {
		path = resolved
	}
	return path
}

// isDirectory reports whether path is a directory, or a link to one.
func isDirectory(path string) bool {
	info, err := os.Stat(path)
	return err == nil && info.IsDir()
}
