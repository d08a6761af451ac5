package cli_test

import (
	"os"
	"strings"
	"testing"

	"github.com/rlserver/rlserver/internal/testing/servertest"
	"github.com/rlserver/rlserver/tests/harness"
)

func TestBusSecretWithByteOrderMarkWarns(t *testing.T) {
	const secret = "\ufeff0123456789abcdef"
	file := servertest.WriteFile(t, "secret", secret+"\r\n")
	s := harness.StartServer(t, "--cluster-secret-file", file, "--bootstrap-expect", "1")
	if log := s.Log.String(); !strings.Contains(log, "byte order mark") || strings.Contains(log, "0123456789abcdef") {
		t.Errorf("want a warning without the secret:\n%s", log)
	}
}

func TestCheck(t *testing.T) {
	ca := servertest.NewAuthority(t, "ca")
	files := ca.Files(t)
	const damaged = "# comment\n-----BEGIN CERTIFICATE-----\nhunter2!\n"
	withTLS := func(more ...string) []string { return append(files.Flags(true), more...) }
	acl := func(line string) []string {
		return []string{"--acl-file", servertest.WriteFile(t, "acl", "user\n"+line)}
	}
	for name, test := range map[string]struct {
		args   []string
		env    string
		exit   int
		stderr string
	}{
		"valid":            {args: withTLS()},
		"empty variable":   {env: "RLSERVER_PASSWORD=", stderr: "warning: RLSERVER_PASSWORD has no value"},
		"empty file":       {args: []string{"--config", servertest.WriteFile(t, "conf", "")}, stderr: "conf has no effect"},
		"space":            {args: []string{"--password-file", servertest.WriteFile(t, "pw", "hunter2 \n")}, stderr: "pw: line 1: the secret starts or ends with white space"},
		"only a BOM":       {args: []string{"--password-file", servertest.WriteFile(t, "pw", "\ufeff\r\n")}, exit: 1, stderr: "pw: line 1: the password is empty"},
		"damaged bundle":   {args: withTLS("--tls-ca", servertest.WriteFile(t, "ca", damaged+string(servertest.EncodePEM(ca.Cert)))), stderr: "ca: line 2: the PEM block is damaged"},
		"damaged key":      {args: withTLS("--tls-key", servertest.WriteFile(t, "key", damaged)), exit: 1, stderr: "key: line 2: the PEM block is damaged"},
		"key as a name":    {args: withTLS("--tls-key", damaged), exit: 1, stderr: "want the file's name"},
		"no user name":     {args: acl("user >hunter2 on"), exit: 1, stderr: "acl: bad ACL: line 2: the user has no name"},
		"no password":      {args: acl(`user a on >""`), exit: 1, stderr: "the password has no value"},
		"no spaces in ACL": {args: acl("user a>hunter2 on +@all>hunter2"), exit: 1, stderr: "line 2: user a: word 2: unknown category"},
	} {
		t.Run(name, func(t *testing.T) {
			cmd := harness.ServerCommand(t, append([]string{"check"}, test.args...)...)
			cmd.Env = append(cmd.Env, strings.Fields(test.env)...)
			got := servertest.Run(t, cmd)
			if got.Exit != test.exit || strings.Contains(got.Stdout, "is ok") != (test.exit == 0) || strings.Contains(got.Stderr, "hunter2") ||
				!strings.Contains(got.Stderr, test.stderr) || test.stderr == "" && got.Stderr != "" {
				t.Errorf("got %+v, want exit %d and %q", got, test.exit, test.stderr)
			}
			if created, err := os.ReadDir(cmd.Dir); err != nil || len(created) > 0 {
				t.Errorf("check created %v, %v", created, err)
			}
		})
	}
}
