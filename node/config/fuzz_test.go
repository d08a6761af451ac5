package config

import (
	"encoding/pem"
	"fmt"
	"strings"
	"testing"
)

// parseConfigLine handles any text, and returns the original value after that value was quoted.
func FuzzConfigLine(f *testing.F) {
	for _, seed := range []string{`password "a\x41" # b`, "max_memory=1", "dir\t'it\\'s'", "a \"\xff", "# c"} {
		f.Add(seed)
	}
	s := sourceReader{fs: new(Config).flags()}
	f.Fuzz(func(t *testing.T, text string) {
		text, _, _ = strings.Cut(text, "\n")
		line := parseConfigLine(text)
		if !strings.Contains(text, line.written) || strings.HasPrefix(line.written, "#") || s.unknownSetting(line) == nil {
			t.Fatalf("%q: got %+v", text, line)
		}
		quoted := `"` + strings.NewReplacer(`\`, `\\`, `"`, `\"`).Replace(text) + `"`
		if got := parseConfigLine("name " + quoted + ` # "comment"`); got.value != text || got.written != quoted {
			t.Fatalf("%s: got %+v", quoted, got)
		}
	})
}

// checkPEM accepts only text with a PEM block of the wanted type. Its errors name a line that
// exists in the text.
func FuzzCheckPEM(f *testing.F) {
	f.Add("# a\n" + string(pem.EncodeToMemory(&pem.Block{Type: "KEY", Bytes: []byte("key")})))
	f.Fuzz(func(t *testing.T, text string) {
		err := checkPEM([]byte(text), "KEY")
		if err == nil {
			if !strings.Contains(text, "KEY-----") {
				t.Fatalf("accepted %q", text)
			}
			return
		}
		line := 0
		if _, _ = fmt.Sscanf(err.Error(), "line %d", &line); line < 1 || line > strings.Count(text, "\n")+1 {
			t.Fatalf("%q: %v", text, err)
		}
	})
}
