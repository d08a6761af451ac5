package servertest

import (
	"encoding/binary"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"unicode/utf16"
)

// ReplaceFile replaces a file atomically.
func ReplaceFile(t *testing.T, path string, content []byte) {
	t.Helper()
	if err := os.WriteFile(path+".new", content, 0o600); err != nil {
		t.Fatal(err)
	}
	if err := os.Rename(path+".new", path); err != nil {
		t.Fatal(err)
	}
}

// SavedForms returns text in the encodings and line endings that different editors save, such as
// UTF-16 or CRLF, for tests of input parsing. The map key names the form.
func SavedForms(text string) map[string]string {
	windows := strings.ReplaceAll(text, "\n", "\r\n")
	wide := func(text string, order binary.ByteOrder) string {
		b, _ := binary.Append(nil, order, utf16.Encode([]rune(text)))
		return string(b)
	}
	return map[string]string{
		"BOM": "\ufeff" + windows, "CR": strings.ReplaceAll(text, "\n", "\r"),
		"UTF-16LE": wide("\ufeff"+windows, binary.LittleEndian), "UTF-16BE": wide("\ufeff"+text, binary.BigEndian),
	}
}

// PageBlocks returns the code blocks of a page of the manual whose language tag is kind, so that tests
// can check the examples. page is a path from the repository's root, and the calling package must be two
// folders below that.
func PageBlocks(t *testing.T, page, kind string) (found []string) {
	t.Helper()
	text, err := os.ReadFile(filepath.Join("..", "..", page))
	if err != nil {
		t.Fatal(err)
	}
	for _, m := range regexp.MustCompile("(?s)```"+kind+"\n(.*?)```").FindAllStringSubmatch(string(text), -1) {
		found = append(found, m[1])
	}
	return found
}

// WriteFile writes a file in a temporary directory and returns its path.
func WriteFile(t *testing.T, name, text string) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), name)
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}
