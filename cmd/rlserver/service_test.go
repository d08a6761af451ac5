package main

import (
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// TestServiceConfig: the file that the service of systemd starts with is one that a
// node takes, alone and with the lines that make it one of three.
func TestServiceConfig(t *testing.T) {
	text, err := os.ReadFile("../../deploy/systemd/rlserver.conf")
	if err != nil {
		t.Fatal(err)
	}
	dir := t.TempDir()
	for _, name := range []string{"app", "admin", "cluster"} {
		if err := os.WriteFile(filepath.Join(dir, name+".secret"), []byte(strings.Repeat(name, 8)), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	alone := strings.ReplaceAll(string(text), "/etc/rlserver", dir)
	for mode, text := range map[string]string{
		"standalone": alone,
		"cluster":    strings.NewReplacer("\n#cluster", "\ncluster", "\n#peers", "\npeers", "\n#bootstrap", "\nbootstrap").Replace(alone),
	} {
		file := filepath.Join(dir, mode)
		if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		c, err := parseConfig([]string{"--config", file}, func(string) string { return "" }, io.Discard)
		if err != nil {
			t.Errorf("%s: %v", mode, err)
		} else if c.cluster.mode() != mode || !c.roster.users.Protected() {
			t.Errorf("%s: it is %s, access %s", mode, c.cluster.mode(), c.describeAccess())
		} else if c.shutdownDelay == 0 {
			t.Errorf("%s: shutdown-delay is not set", mode)
		}
	}
}
