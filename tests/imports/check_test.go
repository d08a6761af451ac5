package imports_test

import (
	"fmt"
	"go/parser"
	"go/token"
	"io/fs"
	"maps"
	"path"
	"slices"
	"strconv"
	"strings"
	"testing"
	"testing/fstest"

	"github.com/google/go-cmp/cmp"
)

const module = "github.com/rlserver/rlserver"

// layers maps each folder to its layer. A higher number is a lower layer.
type layers map[string]int

// parseLayers reads the format that layers.txt describes.
func parseLayers(text string) (layers, error) {
	all := layers{}
	for number, line := range strings.Split(text, "\n") {
		line, _, _ = strings.Cut(line, "#")
		for folder := range strings.FieldsSeq(line) {
			if _, ok := all[folder]; ok {
				return nil, fmt.Errorf("%s is in two layers", folder)
			}
			all[folder] = number
		}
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
func check(files []goFile, all layers, restrictions []restriction) []string {
	var violations []string
	for _, file := range files {
		dir := path.Dir(file.path)
		if _, ok := all.folderOf(dir); !ok {
			violations = append(violations, fmt.Sprintf("%s: %s is in no layer: add it to tests/imports/layers.txt", file.path, dir))
			continue
		}
		for _, imported := range file.imports {
			if why := forbidden(all, restrictions, file.path, imported); why != "" {
				violations = append(violations, fmt.Sprintf("%s may not import %s: %s", file.path, imported, why))
			}
		}
	}
	return violations
}

// forbidden returns the reason why a file must not import a package. It returns "" if the import is allowed.
func forbidden(all layers, restrictions []restriction, file, imported string) string {
	dir, isTest := path.Dir(file), strings.HasSuffix(file, "_test.go")
	if below(imported, module) && !isTest && !below(dir, "internal/testing") {
		own, _ := all.folderOf(dir)
		target, ok := all.folderOf(path.Clean("./" + strings.TrimPrefix(imported, module)))
		if !ok || target != own && all[target] <= all[own] {
			return "it is not in a layer below " + own
		}
	}
	for _, r := range restrictions {
		if isTest && !r.tests || !belowAny(imported, r.imports) || slices.Contains(r.but, imported) {
			continue
		}
		if _, ok := r.except[file]; ok {
			continue
		}
		if (r.not == nil || belowAny(dir, r.not)) && !belowAny(dir, r.only) {
			return r.why
		}
	}
	return ""
}

// folderOf returns the folder of a layer that contains dir. The root contains only itself.
func (all layers) folderOf(dir string) (string, bool) {
	for folder := range all {
		if below(dir, folder) {
			return folder, true
		}
	}
	return "", false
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

func TestParseLayers(t *testing.T) {
	got, err := parseLayers("# a comment\n\nlow\nleft  right/x\n")
	if want := (layers{"low": 2, "left": 3, "right/x": 3}); err != nil || !maps.Equal(got, want) {
		t.Errorf("got %v, %v", got, err)
	}
	if _, err := parseLayers("low\nhigh low"); err == nil {
		t.Error("a folder in two layers was accepted")
	}
}

func TestCheck(t *testing.T) {
	table := layers{"cmd/a": 1, ".": 2, "high": 3, "beside": 3, "low": 4, "internal": 5}
	rules := []restriction{
		{imports: []string{"net"}, not: []string{"low"}, only: []string{"low/x"}, why: "low does no I/O"},
		{imports: []string{"example.org/tree"}, only: []string{"high"}, why: "one tree"},
		{imports: []string{module + "/beside"}, not: []string{"cmd"}, why: "no shortcut"},
		{imports: []string{"unsafe"}, except: map[string]string{"high/fast.go": "fast"}, tests: true, why: "never"},
	}
	tests := []struct {
		name, file, imports string
		want                string // the end of the message, or "" if the import is allowed
	}{
		{"a lower layer", "high/a.go", module + "/low/x", ""},
		{"within a folder", "low/sub/a.go", module + "/low", ""},
		{"a higher layer", "low/a.go", module + "/high", "low/a.go may not import " + module + "/high: it is not in a layer below low"},
		{"another folder of the layer", "high/a.go", module + "/beside", "it is not in a layer below high"},
		{"a test may", "low/a_test.go", module + "/high", ""},
		{"a helper of tests may", "internal/testing/a.go", module + "/high", ""},
		{"a small part may not", "internal/part/a.go", module + "/high", "it is not in a layer below internal"},
		{"import of an unknown folder", "high/a.go", module + "/new", "it is not in a layer below high"},
		{"the root is imported", "high/a.go", module, "it is not in a layer below high"},
		{"the root imports", "a.go", module + "/high", ""},
		{"import by an unknown folder", "new/a.go", "fmt", "new/a.go: new is in no layer: add it to tests/imports/layers.txt"},
		{"an unknown command", "cmd/b/a.go", "fmt", "cmd/b is in no layer: add it to tests/imports/layers.txt"},
		{"a restricted lower layer", "cmd/a/a.go", module + "/beside", "no shortcut"},
		{"a forbidden library", "low/sub/a.go", "net/http", "low does no I/O"},
		{"a name that only begins alike", "low/a.go", "network", ""},
		{"a subfolder that may", "low/x/a.go", "net/http", ""},
		{"another folder may", "high/a.go", "net/http", ""},
		{"a test may use a library", "low/a_test.go", "net/http", ""},
		{"a library of another folder", "low/a.go", "example.org/tree/v2", "one tree"},
		{"a library of this folder", "high/a.go", "example.org/tree/v2", ""},
		{"forbidden in tests too", "high/a_test.go", "unsafe", "never"},
		{"an exception", "high/fast.go", "unsafe", ""},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			files := []goFile{{path: tt.file, imports: []string{"strings", tt.imports}}}
			got := strings.Join(check(files, table, rules), "\n")
			if !strings.HasSuffix(got, tt.want) || (got == "") != (tt.want == "") {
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
