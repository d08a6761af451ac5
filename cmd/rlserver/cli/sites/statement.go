package sites

import (
	"fmt"
	"slices"
	"strings"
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
