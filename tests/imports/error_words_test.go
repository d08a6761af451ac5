package imports_test

import (
	"go/ast"
	"go/parser"
	"go/token"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// The wording of an error may change, so the product must go by its type or its code.
func TestNothingReadsTheWordsOfAnError(t *testing.T) {
	allowed := map[string]string{
		"client/errors.go": "it reads a RESP error, which is a line of text in every release",

		"internal/base/yamldoc/parse.go":         "the YAML library has the line only in its text",
		"proxy/envoy/json.go":                    "it shortens a text of the protobuf library",
		"node/refusals_tls.go":                   "package tls has no values for its errors",
		"cmd/rlserver/cli/certificate_advice.go": "package tls has no values for its errors",
		"raftfsm/logger.go":                      "the Raft library does not wrap its errors",

		"cmd/rlserver/cli/envoy_apply.go": "it prints a repeated error once",
		"node/reload.go":                  "it logs a repeated error once",
		"cmd/rlserver/cli/variables.go":   "it adds to a message which variable has set a flag",
		"node/config/error_lines.go":      "it adds to a message which line has set a flag",
	}
	files, err := goFiles(os.DirFS(root))
	if err != nil {
		t.Fatal(err)
	}
	for _, file := range files {
		if strings.HasSuffix(file.path, "_test.go") || belowAny(file.path, []string{"scripts", "tests", "internal/testing"}) {
			continue
		}
		places := wordReaders(t, filepath.Join(root, file.path), nil)
		if _, ok := allowed[file.path]; ok != (len(places) > 0) {
			t.Errorf("%s reads the text of an error at %v, and allowed is %t; use errors.Is or owner.CodeOf", file.path, places, ok)
		}
	}
}

func TestWordReadersAreFound(t *testing.T) {
	for code, want := range map[string]int{
		`_ = strings.Contains(err.Error(), "x")`:          1,
		`_ = bytes.HasPrefix([]byte(err.Error()), x)`:     1,
		`text := err.Error(); _ = text == "x"`:            1,
		`switch err.Error() {}`:                           1,
		`_ = pattern.MatchString(fmt.Sprint(err))`:        1,
		`fmt.Sscanf(r.err.Error(), "%d", &n)`:             1,
		`log("failed: " + err.Error())`:                   0,
		`if err := future.Error(); err != nil { return }`: 0,
	} {
		if got := wordReaders(t, "x.go", "package x; func f() { "+code+" }"); len(got) != want {
			t.Errorf("%s: %v", code, got)
		}
	}
}

// searchers matches the names of the functions that search or parse a text.
var searchers = regexp.MustCompile(`^(Contains|Has(Pre|Suf)fix|Cut|Trim(Pre|Suf)fix|(Last)?Index|Equal|Split|Fields|Match|Find|Sscan)`)

// wordReaders returns the places in a file that compare, search or parse the text of an error.
func wordReaders(t *testing.T, name string, source any) (places []token.Position) {
	t.Helper()
	positions := token.NewFileSet()
	file, err := parser.ParseFile(positions, name, source, parser.SkipObjectResolution)
	if err != nil {
		t.Fatal(err)
	}
	for _, declaration := range file.Decls {
		texts := errorTexts{}
		for node := range ast.Preorder(declaration) {
			if texts.areRead(node) {
				places = append(places, positions.Position(node.Pos()))
			}
		}
	}
	return places
}

// errorTexts holds the names of a function's variables that have the text of an error.
type errorTexts map[string]bool

func (texts errorTexts) areRead(node ast.Node) bool {
	switch node := node.(type) {
	case *ast.AssignStmt:
		for i, value := range node.Rhs {
			if variable, ok := node.Lhs[i].(*ast.Ident); ok && texts.has(value) {
				texts[variable.Name] = true
			}
		}
	case *ast.BinaryExpr:
		compares := node.Op == token.EQL || node.Op == token.NEQ
		withNil := nameOf(node.Y) == "nil" // the method Error of a Raft future returns an error
		return compares && !withNil && slices.ContainsFunc([]ast.Expr{node.X, node.Y}, texts.has)
	case *ast.SwitchStmt:
		return texts.has(node.Tag)
	case *ast.CallExpr:
		return searchers.MatchString(nameOf(node.Fun)) && slices.ContainsFunc(node.Args, texts.has)
	}
	return false
}

func (texts errorTexts) has(e ast.Expr) bool {
	switch e := e.(type) {
	case *ast.Ident:
		return texts[e.Name]
	case *ast.CallExpr:
		switch name := nameOf(e.Fun); name {
		case "Error":
			return len(e.Args) == 0
		case "Sprint":
			return len(e.Args) == 1 && nameOf(e.Args[0]) == "err"
		case "", "string", "ToLower", "TrimSpace": // a conversion, or nearly
			return slices.ContainsFunc(e.Args, texts.has)
		}
	}
	return false
}

// nameOf returns the last name in an expression such as a or a.b, or else "".
func nameOf(e ast.Expr) string {
	switch e := e.(type) {
	case *ast.Ident:
		return e.Name
	case *ast.SelectorExpr:
		return e.Sel.Name
	}
	return ""
}
