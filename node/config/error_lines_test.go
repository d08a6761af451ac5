package config

import (
	"strings"
	"testing"

	"github.com/rlserver/rlserver/internal/testing/servertest"
)

func TestErrorsNameTheSourceOfEachSetting(t *testing.T) {
	paths := strings.NewReplacer(
		"USERS", servertest.WriteFile(t, "users.acl", "user default on >app ~* +@all\nuser admin on >root ~* +@all\n"),
		"SECRET", servertest.WriteFile(t, "secret", "hunter2\n"))
	for _, test := range []struct{ variable, line, arg, want string }{
		{
			variable: "RLSERVER_ADMIN_PASSWORD=hunter2", line: "acl-file USERS",
			want: "--admin-password and --acl-file cannot be combined: the user admin (USERS: line 2) is defined by both; " +
				"if the variable is meant for the subcommands, name it RLSERVER_CLI_PASSWORD " +
				"(--admin-password is from the variable RLSERVER_ADMIN_PASSWORD; --acl-file is from CONF: line 1)",
		},
		{
			variable: "RLSERVER_PASSWORD_FILE=SECRET", arg: "--acl-file=USERS",
			want: "--password-file and --acl-file cannot be combined: the user default (USERS: line 1) is defined by both; " +
				"remove one of them " +
				"(--password-file is from the variable RLSERVER_PASSWORD_FILE; --acl-file is from the command line)",
		},
		{
			line: "password hunter2\npassword-file SECRET",
			want: "--password and --password-file cannot be combined " +
				"(--password is from CONF: line 1; --password-file is from CONF: line 2)",
		},
		{
			variable: "RLSERVER_HTTP_ADDR=127.0.0.1:2", line: "addr 127.0.0.1:2\nhttp-addr 127.0.0.1:3",
			want: "--http-addr and --addr are both 127.0.0.1:2; each needs its own port " +
				"(--http-addr is from the variable RLSERVER_HTTP_ADDR; --addr is from CONF: line 1)",
		},
		{
			variable: "RLSERVER_MAX_BULK=2kb", line: "max-query 1kb",
			want: "max query must be 2048 to 536870912, got 1024 " +
				"(--max-query is from CONF: line 1; --max-bulk is from the variable RLSERVER_MAX_BULK)",
		},
		{
			variable: "RLSERVER_ADMIN_PASSWORD=hunter2", line: "password-file SECRET",
			want: "the passwords of default and admin are the same: applications could change everything; " +
				"change --admin-password or --admin-password-file " +
				"(--admin-password is from the variable RLSERVER_ADMIN_PASSWORD; --password-file is from CONF: line 1)",
		},
		{
			variable: "RLSERVER_MAX_MEMORY=1kb", line: "max-memory 1gb",
			want: "RLSERVER_MAX_MEMORY: --max-memory must be at least 1mb, got 1kb",
		},
		{
			variable: "RLSERVER_ACL_FILE=/nonexistent/acl",
			want:     "RLSERVER_ACL_FILE: open /nonexistent/acl: no such file or directory",
		},
		{
			variable: "RLSERVER_MAX_MEMORY=1gb", line: "max-memory 1gb", arg: "--max-memory=1kb",
			want: "--max-memory must be at least 1mb, got 1kb",
		},
	} {
		file := servertest.WriteFile(t, "rlserver.conf", paths.Replace(test.line))
		name, value, _ := strings.Cut(paths.Replace(test.variable), "=")
		args := append([]string{"--config", file}, strings.Fields(paths.Replace(test.arg))...)
		_, err := Parse(args, environ(map[string]string{name: value}))
		if err == nil {
			t.Fatalf("no error, want %s", test.want)
		}
		if got, _, _ := strings.Cut(strings.ReplaceAll(err.Error(), file, "CONF"), "\n"); got != paths.Replace(test.want) {
			t.Errorf("got  %s\nwant %s", got, test.want)
		}
	}
}

func TestWarningsNameTheVariable(t *testing.T) {
	file := servertest.WriteFile(t, "rlserver.conf", "password app\n")
	cfg, err := parseEnvironment(map[string]string{"RLSERVER_CONFIG": file, "RLSERVER_PASSWORD": "'hunter2'"})
	if err != nil {
		t.Fatal(err)
	}
	got := cfg.warnings()
	if len(got) != 2 || !strings.HasPrefix(got[0], "RLSERVER_PASSWORD: ") || !strings.Contains(got[1], "has no effect") {
		t.Errorf("got %q", got)
	}
}
