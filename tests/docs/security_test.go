package docs_test

import (
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"

	"github.com/rlserver/rlserver/internal/testing/servertest"
	"github.com/rlserver/rlserver/tests/harness"
)

// TestDocumentedSteps runs the commands of docs/operating/security.md, on free ports.
func TestDocumentedSteps(t *testing.T) {
	for _, tool := range []string{"openssl version", "redis-cli --version", "curl --version"} {
		servertest.Need(t, strings.Fields(tool)...)
	}
	root, err := filepath.Abs("../..")
	if err != nil {
		t.Fatal(err)
	}
	dir := t.TempDir()
	var server *harness.Server
	ran := 0
	for line := range strings.Lines(strings.Join(servertest.PageBlocks(t, "docs/operating/security.md", "sh"), "")) {
		ran++
		line = strings.TrimSpace(line)
		switch words := strings.Fields(line); words[0] {
		case "rlserver":
			if server != nil {
				server.Stop(t)
			}
			server = startDocumented(t, dir, words[1:])
			continue
		case "kill":
			server.Signal(t, syscall.SIGHUP)
			server.ExpectLog(t, "users reloaded")
			continue
		}
		if server != nil {
			for port, addr := range map[string]string{"7379": server.Addr, "7380": server.TLSAddr, "8379": server.AdminAddr} {
				line = strings.ReplaceAll(line, port, addr[strings.LastIndex(addr, ":")+1:])
			}
		}
		cmd := exec.Command("bash", "-euc", strings.ReplaceAll(line, "scripts/", root+"/scripts/"))
		cmd.Dir = dir
		got := servertest.Run(t, cmd)
		if got.Exit != 0 || got.Stderr != "" {
			t.Fatalf("%s: %+v", line, got)
		}
		for command, want := range map[string]string{"RL.ALLOW": "1\n10\n9\n", "RL.RESET": "1\n", "curl": "ok\n"} {
			if strings.Contains(line, command) && !strings.HasPrefix(got.Stdout, want) {
				t.Errorf("%s: %+v", line, got)
			}
		}
	}
	const steps = 13
	if ran != steps {
		t.Errorf("%d lines were run; expected %d", ran, steps)
	}
}

// startDocumented starts the server with the flags of a page, on free ports.
func startDocumented(t *testing.T, dir string, words []string) *harness.Server {
	t.Helper()
	args := []string{"--addr", "127.0.0.1:0", "--admin-addr", "127.0.0.1:0", "--log-format", "json"}
	port := regexp.MustCompile(`:(7379|7380|8379)$`)
	for _, word := range words {
		args = append(args, port.ReplaceAllString(word, ":0"))
	}
	cmd := harness.ServerCommand(t, args...)
	cmd.Dir = dir
	return harness.StartCommand(t, cmd)
}
