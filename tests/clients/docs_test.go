package clients

import (
	"flag"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/rlserver/rlserver/internal/testing/servertest"
)

const (
	page       = "../../docs/guides/other-languages.md"
	testedPage = "../../docs/reference/tested.md"
)

var update = flag.Bool("update", false, "copy the excerpts into docs/guides/other-languages.md")

// fence matches a Markdown code block that follows a link to a file in tests/clients.
var fence = regexp.MustCompile(`(\(\.\./\.\./tests/clients/([^)]+)\):\n\n` + "```[a-z]+\n)((?s:.*?))\n```\n")

// TestDocsSnippets checks that docs/guides/other-languages.md links to every client program, and that its
// excerpts match the programs.
func TestDocsSnippets(t *testing.T) {
	doc := readFile(t, page)
	fresh := fence.ReplaceAllStringFunc(doc, func(block string) string {
		parts := fence.FindStringSubmatch(block)
		return parts[1] + excerpt(t, parts[2]) + "\n```\n"
	})
	all := slices.Concat(clients(), prefixClients())
	for _, c := range failoverClients() {
		all = append(all, c.client)
	}
	for _, c := range all {
		if !strings.Contains(doc, "](../../tests/clients/"+c.snippet+")") {
			t.Errorf("%s does not link to %s", page, c.snippet)
		}
	}
	if fresh == doc {
		return
	}
	if !*update {
		t.Fatalf("%s has outdated excerpts; run: go test -run Docs -update in tests/clients", page)
	}
	if err := os.WriteFile(page, []byte(fresh), 0o644); err != nil {
		t.Fatal(err)
	}
}

// excerpt returns the lines that a client program marks for the manual. Without such a mark, it returns the line
// with which the program sends its first RL.ALLOW. All programs use the key "user:7" for that command.
func excerpt(t *testing.T, file string) string {
	t.Helper()
	if _, rest, marked := strings.Cut(readFile(t, file), "The manual shows these lines:\n"); marked {
		indent := rest[:len(rest)-len(strings.TrimLeft(rest, " \t"))]
		var lines []string
		for line := range strings.SplitSeq(rest, "\n") {
			if line == "" || !strings.HasPrefix(line, indent) {
				break
			}
			lines = append(lines, strings.TrimPrefix(line, indent))
		}
		return strings.Join(lines, "\n")
	}
	for line := range strings.Lines(readFile(t, file)) {
		if strings.Contains(line, "user:7") {
			return strings.TrimSpace(line)
		}
	}
	t.Fatalf("%s has no command for user:7", file)
	return ""
}

// TestDocsTable checks that the table of libraries has the way in which each library is tested.
func TestDocsTable(t *testing.T) {
	rows := strings.Split(readFile(t, page), "\n| ")
	for _, c := range failoverClients() {
		library, _, _ := strings.Cut(c.name, " ")
		link := "| [" + string(c.way) + "](../../tests/clients/" + c.snippet + ") |"
		i := slices.IndexFunc(rows, func(row string) bool {
			first, _, linked := strings.Cut(row, link)
			return linked && strings.Contains(first, library)
		})
		if i < 0 {
			t.Errorf("%s has no row for %s with %s", page, c.name, link)
			continue
		}
		if testing.Short() {
			continue
		}
		// Only log a version mismatch, because distributions ship different versions. Ignore
		// libraries that are not installed.
		out, err := servertest.RunOnce(".", c.version...)
		if got := strings.TrimPrefix(out, "v"); err == nil && !strings.Contains(rows[i], " "+got) {
			t.Logf("*** %s: %s %s is installed, but the page lists another version", page, c.name, got)
		}
	}
}

// TestDocsHandshakes checks that docs/reference/tested.md links to every recorded handshake, and that
// the links of both pages into tests/clients are valid.
func TestDocsHandshakes(t *testing.T) {
	doc := readFile(t, testedPage)
	files, err := filepath.Glob("testdata/handshakes/*.txt")
	if err != nil {
		t.Fatal(err)
	}
	for _, file := range files {
		if !strings.Contains(doc, "](../../tests/clients/"+filepath.ToSlash(file)+")") {
			t.Errorf("%s does not name %s", testedPage, file)
		}
	}
	links := regexp.MustCompile(`\]\(\.\./\.\./tests/clients/([^)]+)\)`)
	for _, name := range []string{page, testedPage} {
		for _, link := range links.FindAllStringSubmatch(readFile(t, name), -1) {
			if _, err := os.Stat(link[1]); err != nil {
				t.Errorf("%s: %v", name, err)
			}
		}
	}
}

func readFile(t *testing.T, name string) string {
	t.Helper()
	text, err := os.ReadFile(name)
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}
