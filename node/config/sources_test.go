package config

import (
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/rlserver/rlserver/internal/testing/servertest"
)

func environ(variables map[string]string) func(string) (string, bool) {
	return func(name string) (string, bool) {
		value, ok := variables[name]
		return value, ok
	}
}

// The command line overrides the environment, which overrides the file.
func TestPrecedence(t *testing.T) {
	file := servertest.WriteFile(t, "rlserver.conf", "# sizes\r\nmax-memory 2mb\nmax-key 2\nmax-log 2\r\n\nsweep-idle 2s # short\ntls-addr \"\"\n")
	cfg, err := Parse([]string{"--max-memory=4mb", "--max-key", "4"}, environ(map[string]string{
		"RLSERVER_CONFIG":     file,
		"RLSERVER_MAX_MEMORY": "3mb",
		"RLSERVER_MAX_LOG":    "3",
		"RLSERVER_ADMIN_ADDR": "",
		"RLSERVER_PORT":       "tcp://10.0.0.1:7379", // Kubernetes sets this for a service named rlserver
	}))
	if err != nil {
		t.Fatal(err)
	}
	got := []any{FormatBytes(cfg.MaxMemory), cfg.MaxKey, cfg.maxLog, cfg.SweepIdle, cfg.AdminAddr, cfg.Addr, cfg.TLSAddr}
	want := []any{"4mb", 4, int64(3), 2 * time.Second, "127.0.0.1:8379", "127.0.0.1:7379", ""}
	if diff := cmp.Diff(want, got); diff != "" {
		t.Error(diff)
	}
}

// Once the command line is read, Parse reports the mistakes in all settings in one error,
// which quotes no word that may be a secret.
func TestEveryMistake(t *testing.T) {
	file := servertest.WriteFile(t, "rlserver.conf", "max-key many\nmax-key 3\nnosuch 1\nversion true\nmax-output -1\n")
	_, err := Parse([]string{
		"--max-memory=1kb", "--addr", "here", "--log-format", "xml",
		"--tls-addr", "0.0.0.0:1", "--acl-file", "/nonexistent/acl", "--password", "", "--admin-password", "hunter2",
		"--admin-password-file", "/nonexistent/secret", "--admin-tls", "--max-args", "0",
	}, environ(map[string]string{"RLSERVER_CONFIG": file, "RLSERVER_SWEEP_IDLE": "soon", "RLSERVER_MAX_ARGS": "x"}))
	if err == nil {
		t.Fatal("no error")
	}
	want := []string{
		`invalid value "soon" for RLSERVER_SWEEP_IDLE: want a time such as 1500ms, 1s, 5m or 1h`,
		file + `: line 1: invalid value "many" for max-key: want a whole number`,
		file + ": line 2: max-key is already set in line 1; keep one of the lines",
		file + ": line 3: there is no setting \"nosuch\"; a line must be `name value`, with the name of a flag",
		file + ": line 4: there is no setting \"version\"; a line must be `name value`, with the name of a flag",
		file + `: line 5: invalid value "-1" for max-output: want a number of bytes such as 1048576, 64kb, 1mb or 2gb`,
		"--max-memory must be at least 1mb, got 1kb",
		`--log-format must be text or json, got "xml"`,
		"max args must be 16 to 536870912, got 0",
		"--password: the password is empty",
		"--admin-password and --admin-password-file cannot be combined",
		"open /nonexistent/secret: no such file or directory",
		"open /nonexistent/acl: no such file or directory",
		`--addr "here" is not a valid host:port`,
		"TLS (--tls-addr, --admin-tls) needs --tls-cert and --tls-key",
		"rlserver --help lists the settings",
	}
	if diff := cmp.Diff(want, strings.Split(err.Error(), "\n")); diff != "" {
		t.Error(diff)
	}
}

func TestWarningsUseTheGivenEnvironment(t *testing.T) {
	t.Setenv("RLSERVER_ACL_FILE", "")
	cfg, err := Parse(nil, environ(map[string]string{"RLSERVER_PASSWORD": ""}))
	if err != nil {
		t.Fatal(err)
	}
	if got := cfg.warnings(); len(got) != 1 || !strings.HasPrefix(got[0], "RLSERVER_PASSWORD has no value") {
		t.Errorf("got %q", got)
	}
}

func TestParseEmbedded(t *testing.T) {
	t.Setenv("RLSERVER_ADDR", "127.0.0.1:0")
	cfg, err := ParseEmbedded(nil)
	if err != nil {
		t.Fatal(err)
	}
	if addrs, loops := cfg.Addr+cfg.TLSAddr+cfg.AdminAddr, cfg.Server(nil).Loops; addrs != "" || loops != 0 {
		t.Errorf("listens on %q with %d loops", addrs, loops)
	}
	secret := servertest.WriteFile(t, "secret", strings.Repeat("s", minClusterSecret))
	for arg, want := range map[string]string{
		"--help":                          "not settings",
		"--version":                       "not settings",
		"-http-addr=:0":                   "with two dashes",
		"hunter2":                         "word 1",
		"--addr=:0":                       "would be open to the network",
		"--on-error=":                     "--on-error must be",
		"--cluster-secret-file=" + secret: "--bus-addr must be given",
	} {
		if _, err := ParseEmbedded([]string{arg}); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want %q", arg, err, want)
		}
	}
}
