package cli_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/rlserver/rlserver/internal/testing/servertest"
	"github.com/rlserver/rlserver/tests/harness"
)

// TestRunScript checks which flags scripts/run, the script of make run, passes to the server.
func TestRunScript(t *testing.T) {
	// The script runs ../bin/rlserver relative to itself. Here, that program prints its arguments.
	script, err := os.ReadFile("../../scripts/run")
	if err != nil {
		t.Fatal(err)
	}
	home := t.TempDir()
	for name, text := range map[string]string{"scripts/run": string(script), "bin/rlserver": "#!/bin/sh\necho \"$@\"\n"} {
		if err := os.Mkdir(filepath.Join(home, filepath.Dir(name)), 0o700); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(filepath.Join(home, name), []byte(text), 0o700); err != nil {
			t.Fatal(err)
		}
	}
	taken := servertest.Listen(t)
	defer taken.Close()
	web, grpc := servertest.FreeAddr(t), servertest.FreeAddr(t)

	for _, c := range []struct{ name, web, args, env, want, warning string }{
		{name: "defaults", web: web, want: "--http-addr " + web + " --grpc-addr " + grpc},
		{name: "flag", web: web, args: "--http-addr=", want: "--http-addr= --grpc-addr " + grpc},
		{name: "environment", web: web, env: "RLSERVER_GRPC_ADDR=127.0.0.1:0", want: "--http-addr " + web},
		{name: "file", web: web, args: "--config my.conf", want: "--config my.conf"},
		{name: "port in use", web: taken.Addr().String(), args: "--dir two", want: "--dir two --grpc-addr " + grpc, warning: "without --http-addr"},
	} {
		cmd := harness.ServerCommand(t)
		cmd.Path = filepath.Join(home, "scripts/run")
		cmd.Args = strings.Fields("run " + strings.ReplaceAll(c.web+" "+grpc, "127.0.0.1:", "") + " " + c.args)
		cmd.Env = append(cmd.Env, strings.Fields(c.env)...)
		got := servertest.Run(t, cmd)
		if got.Exit != 0 || got.Stdout != c.want+"\n" || !strings.Contains(got.Stderr, c.warning) || c.warning == "" && got.Stderr != "" {
			t.Errorf("%s: got %+v, want %q and the warning %q", c.name, got, c.want, c.warning)
		}
	}
}
