package imports_test

import (
	"fmt"
	"go/parser"
	"go/token"
	"io/fs"
	"path"
	"slices"
	"strconv"
	"strings"
	"testing"
	"testing/fstest"

	"github.com/google/go-cmp/cmp"
	"github.com/google/go-cmp/cmp/cmpopts"
)

const module = "github.com/rlserver/rlserver"

// component holds the import rules for a package, and for its subpackages that have no entry
// of their own.
type component struct {
	imports []string // the components that it may import
	tests   []string // further components that its tests may import
	why     string   // the reason why other imports are forbidden
}

// parseComponents reads rules in the format that packages.txt describes.
func parseComponents(text string) (map[string]component, error) {
	all := map[string]component{}
	for line := range strings.Lines(strings.ReplaceAll(text, "\n ", " ")) {
		rule := strings.Join(strings.Fields(line), " ")
		if rule == "" || rule[0] == '#' {
			continue
		}
		rule, why, _ := strings.Cut(rule, " because ")
		rule, tests, _ := strings.Cut(rule, " tests ")
		name, imports, _ := strings.Cut(rule, " imports ")
		if why == "" || strings.Contains(name, " ") {
			return nil, fmt.Errorf("%q is not a rule with a reason", strings.TrimSpace(line))
		}
		if _, ok := all[name]; ok {
			return nil, fmt.Errorf("%s has two rules", name)
		}
		all[name] = component{imports: strings.Fields(imports), tests: strings.Fields(tests), why: why}
	}
	return all, nil
}

// goFile is a source file with its imports.
type goFile struct {
	path    string // slash-separated, from the root of the module
	imports []string
}

// goFiles reads the imports of all Go files in the module at fsys, regardless of build
// tags. It skips nested modules and the directories that the go command ignores.
func goFiles(fsys fs.FS) ([]goFile, error) {
	var files []goFile
	err := fs.WalkDir(fsys, ".", func(p string, d fs.DirEntry, err error) error {
		switch {
		case err != nil:
			return err
		case d.IsDir():
			return skipDir(fsys, p)
		case path.Ext(p) != ".go":
			return nil
		}
		src, err := fs.ReadFile(fsys, p)
		if err != nil {
			return err
		}
		parsed, err := parser.ParseFile(token.NewFileSet(), p, src, parser.ImportsOnly)
		if err != nil {
			return err
		}
		file := goFile{path: p}
		for _, spec := range parsed.Imports {
			imported, err := strconv.Unquote(spec.Path.Value)
			if err != nil {
				return fmt.Errorf("%s: %w", p, err)
			}
			file.imports = append(file.imports, imported)
		}
		files = append(files, file)
		return nil
	})
	return files, err
}

func skipDir(fsys fs.FS, dir string) error {
	name := path.Base(dir)
	if dir == "." {
		return nil
	}
	if name == "testdata" || name == "vendor" || name == "node_modules" || strings.HasPrefix(name, ".") || strings.HasPrefix(name, "_") {
		return fs.SkipDir
	}
	if _, err := fs.Stat(fsys, path.Join(dir, "go.mod")); err == nil {
		return fs.SkipDir
	}
	return nil
}

// check returns one message for each import that breaks a rule.
func check(files []goFile, components map[string]component, restrictions []restriction) []string {
	var violations []string
	for _, file := range files {
		name, ok := componentOf(components, path.Dir(file.path))
		if !ok {
			violations = append(violations, fmt.Sprintf(
				"%s: %s is not a known component: add it to tests/imports/packages.txt", file.path, path.Dir(file.path)))
			continue
		}
		for _, imported := range file.imports {
			if why := forbidden(components, restrictions, name, file.path, imported); why != "" {
				violations = append(violations, fmt.Sprintf("%s: %s may not import %s: %s", file.path, name, imported, why))
			}
		}
	}
	return violations
}

// forbidden returns the reason why a file of the named component must not import a
// package. It returns "" if the import is allowed.
func forbidden(components map[string]component, restrictions []restriction, name, file, imported string) string {
	isTest := strings.HasSuffix(file, "_test.go")
	if below(imported, module) {
		target, ok := componentOf(components, path.Clean("./"+strings.TrimPrefix(imported, module)))
		h := components[name]
		if !ok {
			return "it is not a known component"
		}
		if target == name || slices.Contains(h.imports, target) || isTest && slices.Contains(h.tests, target) {
			return ""
		}
		return h.why
	}
	for _, r := range restrictions {
		if isTest && !r.tests || !belowAny(imported, r.imports) || slices.Contains(r.but, imported) {
			continue
		}
		if _, ok := r.except[file]; ok {
			continue
		}
		if slices.Contains(r.not, name) || r.not == nil && !slices.Contains(r.only, name) {
			return r.why
		}
	}
	return ""
}

// componentOf returns the most specific component that contains dir.
func componentOf(components map[string]component, dir string) (string, bool) {
	for name := dir; name != "."; name = path.Dir(name) {
		if _, ok := components[name]; ok {
			return name, true
		}
	}
	_, ok := components["."]
	return ".", ok && dir == "."
}

// below reports whether an import path is p or below it.
func below(imported, p string) bool {
	return imported == p || strings.HasPrefix(imported, p+"/")
}

func belowAny(imported string, paths []string) bool {
	return slices.ContainsFunc(paths, func(p string) bool { return below(imported, p) })
}

// imports reports whether the named file imports one of paths or a subpackage.
func imports(files []goFile, name string, paths []string) bool {
	return slices.ContainsFunc(files, func(f goFile) bool {
		return f.path == name && slices.ContainsFunc(f.imports, func(i string) bool { return belowAny(i, paths) })
	})
}

func TestParseComponents(t *testing.T) {
	got, err := parseComponents(`# a comment

low because it imports nothing
high imports low
    low/x tests cmd/a
    because it is high
tests tests high because they test
`)
	if err != nil {
		t.Fatal(err)
	}
	want := map[string]component{
		"low":   {why: "it imports nothing"},
		"high":  {imports: []string{"low", "low/x"}, tests: []string{"cmd/a"}, why: "it is high"},
		"tests": {tests: []string{"high"}, why: "they test"},
	}
	if diff := cmp.Diff(want, got, cmp.AllowUnexported(component{}), cmpopts.EquateEmpty()); diff != "" {
		t.Errorf("(-want +got)\n%s", diff)
	}

	for _, text := range []string{"low", "high imports low", "high low because x", "low because x\nlow because y"} {
		if _, err := parseComponents(text); err == nil {
			t.Errorf("%q was accepted", text)
		}
	}
}

func TestCheck(t *testing.T) {
	table := map[string]component{
		".":     {why: "root"},
		"low":   {why: "low is low"},
		"low/x": {imports: []string{"low"}, tests: []string{"high"}, why: "x is lower than high"},
		"high":  {imports: []string{"low", "low/x"}, why: "high knows no other"},
		"cmd/a": {imports: []string{"high"}, why: "a is a command"},
	}
	rules := []restriction{
		{imports: []string{"net"}, not: []string{"low"}, why: "low does no I/O"},
		{imports: []string{"example.org/tree"}, only: []string{"high"}, why: "one tree"},
		{imports: []string{"unsafe"}, except: map[string]string{"high/fast.go": "fast"}, tests: true, why: "never"},
	}
	tests := []struct {
		name, file, imports string
		want                string // "" if the import is allowed
	}{
		{"a lower component", "high/a.go", module + "/low", ""},
		{"within a component", "low/sub/a.go", module + "/low", ""},
		{"an external test of its own package", "low/a_test.go", module + "/low", ""},
		{"a higher component", "low/a.go", module + "/high", "low/a.go: low may not import " + module + "/high: low is low"},
		{"a nested component has its own rules", "low/a.go", module + "/low/x", "low/a.go: low may not import " + module + "/low/x: low is low"},
		{"the parent component", "low/x/a.go", module + "/low", ""},
		{"a test may", "low/x/a_test.go", module + "/high", ""},
		{"its product may not", "low/x/a.go", module + "/high", "low/x/a.go: low/x may not import " + module + "/high: x is lower than high"},
		{"another test may not", "low/a_test.go", module + "/high", "low/a_test.go: low may not import " + module + "/high: low is low"},
		{"a command", "high/a.go", module + "/cmd/a", "high/a.go: high may not import " + module + "/cmd/a: high knows no other"},
		{"import of an unknown component", "high/a.go", module + "/new", "high/a.go: high may not import " + module + "/new: it is not a known component"},
		{"the root is imported", "high/a.go", module, "high/a.go: high may not import " + module + ": high knows no other"},
		{"import by an unknown component", "new/a.go", "fmt", "new/a.go: new is not a known component: add it to tests/imports/packages.txt"},
		{"an unknown command", "cmd/b/a.go", "fmt", "cmd/b/a.go: cmd/b is not a known component: add it to tests/imports/packages.txt"},
		{"a forbidden library", "low/a.go", "net/http", "low/a.go: low may not import net/http: low does no I/O"},
		{"a name that only begins alike", "low/a.go", "network", ""},
		{"another component may", "low/x/a.go", "net/http", ""},
		{"a test may use a library", "low/a_test.go", "net/http", ""},
		{"a library of another component", "low/a.go", "example.org/tree/v2", "low/a.go: low may not import example.org/tree/v2: one tree"},
		{"a library of this component", "high/a.go", "example.org/tree/v2", ""},
		{"forbidden in tests too", "high/a_test.go", "unsafe", "high/a_test.go: high may not import unsafe: never"},
		{"an exception", "high/fast.go", "unsafe", ""},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			files := []goFile{{path: tt.file, imports: []string{"strings", tt.imports}}}
			got := strings.Join(check(files, table, rules), "\n")
			if got != tt.want {
				t.Errorf("got  %q\nwant %q", got, tt.want)
			}
		})
	}
}

func TestGoFiles(t *testing.T) {
	source := func(text string) *fstest.MapFile { return &fstest.MapFile{Data: []byte(text)} }
	fsys := fstest.MapFS{
		"go.mod":               source("module m"),
		"a.go":                 source("package a\n\nimport \"fmt\"\n"),
		"b/b_test.go":          source("package b_test\n\nimport (\n\t\"os\"\n\tx \"m/c\"\n)\n"),
		"b/plan9.go":           source("//go:build plan9\n\npackage b\n\nimport \"net\"\n"),
		"b/notes.txt":          source("no Go"),
		"b/testdata/broken.go": source("no Go"),
		".cache/broken.go":     source("no Go"),
		"other/go.mod":         source("module other"),
		"other/broken.go":      source("no Go"),
	}
	want := []goFile{
		{"a.go", []string{"fmt"}},
		{"b/b_test.go", []string{"os", "m/c"}},
		{"b/plan9.go", []string{"net"}},
	}
	got, err := goFiles(fsys)
	if err != nil {
		t.Fatal(err)
	}
	if diff := cmp.Diff(want, got, cmp.AllowUnexported(goFile{})); diff != "" {
		t.Errorf("(-want +got)\n%s", diff)
	}

	fsys["broken.go"] = source("no Go")
	if _, err := goFiles(fsys); err == nil {
		t.Error("a file that does not parse must not count as one without imports")
	}
}
