package sites

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/tufanbarisyildirim/gonginx/config"
	"github.com/tufanbarisyildirim/gonginx/parser"
)

// statement is a directive or a block. The statements of an included file follow the include.
type statement struct {
	file   string
	line   int // where the statement ends
	name   string
	args   []string // without quotes
	ours   bool     // it comes from server.conf
	parent *statement
	body   []*statement
}

func (s *statement) text() string   { return strings.Join(append([]string{s.name}, s.args...), " ") }
func (s *statement) String() string { return fmt.Sprintf("%s:%d: %s", s.file, s.line, s.text()) }

// target returns the last word, such as the page of an error_page.
func (s *statement) target() string { return s.text()[strings.LastIndex(s.text(), " ")+1:] }

// enables reports whether s, which may be nil, is that directive and is not off.
func (s *statement) enables(name string) bool {
	return s != nil && s.name == name && s.text() != name+" off"
}

// condition returns the words between the parentheses of an if.
func (s *statement) condition() []string {
	if s.name != "if" {
		return nil
	}
	words := strings.TrimSuffix(strings.TrimPrefix(strings.Join(s.args, "\n"), "("), ")")
	return strings.Split(strings.TrimSuffix(strings.TrimPrefix(words, "\n"), "\n"), "\n")
}

// below returns the statements of a block and of all blocks in it.
func (s *statement) below() (all []*statement) {
	for _, child := range s.body {
		all = append(append(all, child), child.below()...)
	}
	return all
}

func (s *statement) contains(text string) bool {
	return slices.ContainsFunc(s.below(), func(s *statement) bool { return s.text() == text })
}

// own returns the block's last line with a directive, or nil. Of the lines of server.conf, only auth_request counts.
func (s *statement) own(name string) *statement {
	for _, line := range slices.Backward(s.body) {
		if counts := !line.ours || name == "auth_request"; counts && line.name == name {
			return line
		}
	}
	return nil
}

// inherited returns the line with a directive that applies to the block, or nil.
func (s *statement) inherited(name string) *statement {
	if line := s.own(name); line != nil || s.parent == nil {
		return line
	}
	return s.parent.inherited(name)
}

func (s *statement) pagesFor403() []*statement {
	return slices.DeleteFunc(slices.Clone(s.body), func(line *statement) bool {
		return line.name != "error_page" || !slices.Contains(line.args, "403")
	})
}

// read adds the statements of the last file to the block. Each file includes the next one.
func (s *statement) read(files ...string) error {
	file := files[len(files)-1]
	text, err := os.ReadFile(file)
	if err != nil {
		return err
	}
	directives, err := parse(string(text))
	if err != nil {
		return fmt.Errorf("%s: %w", file, err)
	}
	return s.add(directives, files)
}

func (s *statement) add(directives []config.IDirective, files []string) (err error) {
	for _, d := range directives {
		next := &statement{file: files[len(files)-1], line: d.GetLine(), name: unquote(d.GetName()), parent: s}
		next.ours = strings.HasSuffix(next.file, "/rlserver/proxy/server.conf")
		for _, p := range d.GetParameters() {
			next.args = append(next.args, unquote(p.Value))
		}
		s.body = append(s.body, next)
		isTable := slices.Contains([]string{"map", "geo", "types", "split_clients"}, next.name)
		switch block := d.GetBlock(); {
		case next.name == "include":
			err = s.include(next, files)
		case block == nil || isTable:
		case block.GetCodeBlock() != "":
			err = fmt.Errorf("%v: begin this Lua block on a line of its own", next)
		default:
			err = next.add(block.GetDirectives(), files)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// include finds files as nginx does: beside the first file, and without the hidden ones that a pattern matches.
func (s *statement) include(line *statement, files []string) (err error) {
	path := filepath.Clean(strings.Join(line.args, " "))
	if !filepath.IsAbs(path) {
		path = filepath.Join(filepath.Dir(files[0]), path)
	}
	matches := []string{path}
	if strings.ContainsAny(path, "*?[") {
		if matches, err = filepath.Glob(strings.ReplaceAll(path, "[!", "[^")); err != nil {
			return fmt.Errorf("%v: %w", line, err)
		}
	}
	for _, file := range matches {
		if filepath.Base(file)[0] == '.' && filepath.Base(path)[0] != '.' {
			continue
		}
		if slices.Contains(files, file) {
			return fmt.Errorf("%v: %s includes itself", line, file)
		}
		if err := s.read(append(files, file)...); err != nil {
			return fmt.Errorf("%v: %w", line, err)
		}
	}
	return nil
}

// backslash stands for an escaped backslash, which gonginx would take for the escape of a closing quote.
const backslash = "\uE000"

// parse returns the directives of one file.
func parse(text string) (_ []config.IDirective, err error) {
	defer func() {
		if cause := recover(); cause != nil {
			err = fmt.Errorf("the parser has failed: %v", cause)
		}
	}()
	// gonginx gives these characters a meaning that they lack in nginx. In a regular expression, \x3b equals \;.
	text = strings.NewReplacer(`\\`, backslash, `\;`, `\x3b`, `\{`, `\x7b`, `\}`, `\x7d`, `\ `, `\x20`, "`", `\x60`, "\r", " ").
		Replace(withoutLua(text))
	// gonginx stops in silence at a brace that closes nothing, so it must reach a last directive.
	const end = "rlserver_end"
	tree, err := parser.NewStringParser(text+"\n"+end+";", parser.WithSkipValidDirectivesErr()).Parse()
	if err != nil {
		return nil, err
	}
	line := 1
	for i, d := range tree.Directives {
		if d.GetName() == end {
			return tree.Directives[:i], nil
		}
		line = d.GetLine()
	}
	return nil, fmt.Errorf("unexpected brace or missing semicolon on line %d or later", line)
}

func unquote(word string) string {
	if word[0] == '"' || word[0] == '\'' {
		word = word[1 : len(word)-1]
	}
	return strings.ReplaceAll(word, backslash, `\`)
}

var (
	luaStart = regexp.MustCompile(`(?m)^(?:[^#"'\n]|"[^"\n]*"|'[^'\n]*')*?_by_lua_block\s*(?:\$\w+\s*)?(?:#.*\s*)*\{`)
	luaToken = regexp.MustCompile(`(?:--)?\[(=*)\[|--.*|"(?:\\.|[^"\\\n])*"|'(?:\\.|[^'\\\n])*'|[{}]`)
)

// withoutLua leaves only the line breaks in Lua blocks. gonginx would count the braces in their strings and
// comments, and skip those after the operator #.
func withoutLua(text string) string {
	var kept strings.Builder
	for strings.Contains(text, "_by_lua_block") {
		start := luaStart.FindStringIndex(text)
		if start == nil {
			break
		}
		code := text[start[1]:]
		length := luaLength(code)
		kept.WriteString(text[:start[1]] + strings.Repeat("\n", strings.Count(code[:length], "\n")))
		text = code[length:]
	}
	return kept.String() + text
}

// luaLength returns the position of the brace that ends a Lua block, or 0 if there is none.
func luaLength(code string) int {
	rest := code
	for depth := 1; depth > 0; {
		match := luaToken.FindStringSubmatchIndex(rest)
		if match == nil {
			return 0
		}
		token, after := rest[match[0]:match[1]], rest[match[1]:]
		switch isLong := match[2] >= 0; {
		case isLong:
			_, after, _ = strings.Cut(after, "]"+rest[match[2]:match[3]]+"]")
		case token == "{":
			depth++
		case token == "}":
			depth--
		}
		rest = after
	}
	return len(code) - len(rest) - len("}")
}
