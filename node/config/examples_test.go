package config

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/rlserver/rlserver/commands"
	"github.com/rlserver/rlserver/internal/testing/servertest"
	"github.com/rlserver/rlserver/ops/acl"
)

func TestDocumentedACL(t *testing.T) {
	examples := servertest.PageBlocks(t, "docs/operating/security.md", "acl")
	users, err := acl.Parse(commands.ACLCommands(), strings.NewReader(strings.Join(examples, "")))
	if err != nil {
		t.Fatal(err)
	}
	want := []string{
		"user billing on (password) ~customer:* +@clients",
		"user grafana on (password) ~* +@read",
		"user ops on (password) ~* +@decide +@read +@admin",
		"user proxy on (password) ~* +@decide -cl.throttle -rl.allow -rl.refund",
		"user shop on (password) ~user:* ~ip:* +@decide",
	}
	if diff := cmp.Diff(want, users.List()); diff != "" {
		t.Error(diff)
	}
	for user, password := range map[string]string{"shop": "battery-staple", "ops": "secret"} {
		if _, ok := users.Authenticate([]byte(user), []byte(password)); !ok {
			t.Errorf("%s cannot log in with %s", user, password)
		}
	}
}

// The configuration file shipped for systemd is valid as it is, and also with its commented-out
// cluster settings enabled.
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
		c, err := Parse([]string{"--config", file}, environ(nil))
		if err != nil {
			t.Errorf("%s: %v", mode, err)
		} else if c.Cluster.Mode() != mode || !c.userList.users.Protected() {
			t.Errorf("%s: it is %s, access %s", mode, c.Cluster.Mode(), c.AccessMode())
		} else if c.ShutdownDelay == 0 {
			t.Errorf("%s: shutdown-delay is not set", mode)
		}
	}
}
