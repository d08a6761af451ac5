package security_test

import (
	"net/http"
	"strings"
	"syscall"
	"testing"

	"github.com/rlserver/rlserver/internal/testing/servertest"
	"github.com/rlserver/rlserver/tests/harness"
)

// Passwords that must appear in no output of the server. Each contains "canary", the word for which
// the tests search the output.
const (
	appCanary   = "canary-application"
	adminCanary = "canary-administrator"
	wrongCanary = "canary-wrong"
)

// TestNothingShowsSecrets passes secrets in every supported way, reads all settings, and
// provokes errors that involve a secret. No output may contain a secret.
func TestNothingShowsSecrets(t *testing.T) {
	acl := "user default off\nuser app on >" + appCanary + " ~* +@decide +@read\nuser admin on >" + adminCanary + " ~* +@all\n"
	conf := servertest.WriteFile(t, "rlserver.conf", "password "+appCanary+"\nadmin-password "+adminCanary+"\n")
	for _, test := range []struct {
		name      string
		args, env []string
		app       string
	}{
		{"command line", []string{"--password", appCanary, "--admin-password=" + adminCanary}, nil, "default"},
		{"environment", nil, []string{"RLSERVER_PASSWORD=" + appCanary, "RLSERVER_ADMIN_PASSWORD=" + adminCanary}, "default"},
		{"config file", []string{"--config", conf}, nil, "default"},
		{"files", []string{
			"--password-file", servertest.WriteFile(t, "app", appCanary+"\n"), "--admin-password-file", servertest.WriteFile(t, "admin", adminCanary+"\n"),
		}, nil, "default"},
		{"ACL file", []string{"--acl-file", servertest.WriteFile(t, "acl", acl)}, nil, "app"},
	} {
		t.Run(test.name, func(t *testing.T) {
			cmd := harness.ServerCommand(t, append(test.args, "--addr", "127.0.0.1:0", "--admin-addr", "127.0.0.1:0", "--log-format", "json", "--log-level", "debug")...)
			cmd.Env = append(cmd.Env, test.env...)
			s := harness.StartCommand(t, cmd)
			surfaces := map[string]string{}
			c := harness.Dial(t, s.Addr, nil)
			for _, command := range []string{
				"AUTH " + wrongCanary, "AUTH nobody " + wrongCanary, "HELLO 3 AUTH nobody " + wrongCanary, "AUTH a b " + appCanary,
				"HELLO 3 AUTH " + appCanary, "HELLO 3 SETNAME x AUTH " + test.app + " " + wrongCanary, "HELLO 2 AUTH admin " + adminCanary,
				"CONFIG GET *", "CONFIG GET *pass*", "CONFIG SET password " + appCanary, "CONFIG SET slowlog-log-slower-than 0",
				"AUTH " + test.app + " " + appCanary, "AUTH admin " + adminCanary, "AUTH admin " + wrongCanary, "HELLO 2 AUTH admin " + adminCanary,
				"CONFIG SET admin-password " + wrongCanary, "CONFIG REWRITE", "CONFIG RESETSTAT",
				"INFO everything", "CLIENT LIST", "CLIENT INFO", "ACL LIST", "ACL USERS", "ACL WHOAMI", "SLOWLOG GET -1",
				"COMMAND DOCS auth", "LATENCY LATEST", "LATENCY DOCTOR", "MEMORY STATS", "RL.TOP DENIED 10", "SCAN 0",
				"MULTI", "AUTH admin " + adminCanary, "EXEC",
			} {
				surfaces[command[:min(len(command), 14)]+"..."] += c.Do(t, command) + "\n"
			}
			for _, path := range []string{
				"/", "/live", "/policies", "/clients", "/nodes", "/v1/status", "/v1/top",
				"/metrics", "/healthz", "/readyz", "/nosuch", "/debug/pprof/", "/debug/pprof/cmdline", "/debug/pprof/goroutine?debug=2",
			} {
				for _, password := range []string{adminCanary, wrongCanary} {
					status, body := servertest.HTTPGet(t, "http://"+s.AdminAddr+path, "admin", password)
					surfaces[path] += body
					if known := password == adminCanary; known && status >= 500 || !known && status == http.StatusOK && strings.HasPrefix(path, "/debug") {
						t.Errorf("%s answers %d", path, status)
					}
				}
			}
			s.Signal(t, syscall.SIGHUP)
			s.ExpectLog(t, "users reloaded")
			s.Stop(t)
			surfaces["log"] = s.Log.String()
			warned := strings.Count(surfaces["log"], "a secret on the command line can be read by everybody")
			if typed := test.name == "command line"; typed && warned != 2 || !typed && warned != 0 {
				t.Errorf("%d warnings of secrets on the command line", warned)
			}
			for surface, text := range surfaces {
				if strings.Contains(text, "canary") {
					t.Errorf("%s shows a secret: %s", surface, text)
				}
			}
			if len(surfaces["/metrics"]) < 1000 || !strings.Contains(surfaces["CONFIG GET *..."], "admin-password") {
				t.Error("nothing was looked at")
			}
		})
	}
}

// TestMistakesShowNoSecrets checks that startup errors, --help and --version print no secret from
// the command line or from a file.
func TestMistakesShowNoSecrets(t *testing.T) {
	for name, args := range map[string][]string{
		"help":             {"--password", appCanary, "--help"},
		"version":          {"--password", appCanary, "--version"},
		"typo":             {"--pasword", appCanary},
		"typo with =":      {"--pasword=" + appCanary},
		"spaces":           {"--password", "a", appCanary, appCanary},
		"both":             {"--password", appCanary, "--password-file", servertest.WriteFile(t, "secret", appCanary)},
		"the same twice":   {"--password", appCanary, "--admin-password", appCanary},
		"too long":         {"--password", strings.Repeat(appCanary, 4096)},
		"exposed":          {"--admin-password", adminCanary, "--addr", "0.0.0.0:0"},
		"bad ACL":          {"--acl-file", servertest.WriteFile(t, "acl", "user a on "+appCanary+"\nuser b >"+appCanary+" on "+appCanary+"\nuser c #"+appCanary+"\n"+appCanary+"\n")},
		"key as authority": {"--tls-addr", "127.0.0.1:0", "--tls-cert", servertest.WriteFile(t, "c", appCanary), "--tls-key", servertest.WriteFile(t, "k", appCanary)},
	} {
		t.Run(name, func(t *testing.T) {
			got := servertest.Run(t, harness.ServerCommand(t, args...))
			if strings.Contains(got.Stdout+got.Stderr, "canary") || got.Stdout+got.Stderr == "" {
				t.Errorf("got %s%s", got.Stdout, got.Stderr)
			}
		})
	}
}
