package config

import (
	"strings"
	"testing"

	"github.com/rlserver/rlserver/internal/testing/servertest"
)

func mustParse(t *testing.T, args ...string) *Config {
	t.Helper()
	cfg, err := Parse(args, environ(nil))
	if err != nil {
		t.Fatal(err)
	}
	return cfg
}

func logsIn(cfg *Config, user, password string) bool {
	_, ok := cfg.userList.users.Authenticate([]byte(user), []byte(password))
	return ok
}

func TestConfigMistakes(t *testing.T) {
	for line, want := range map[string]string{
		"admin-password":                "admin-password has no value",
		"password # later":              "password has no value",
		"password\t#hunter2":            "password has no value",
		"dir":                           "dir has no value",
		"password ''":                   "the password is empty",
		`acl-file ""`:                   "--acl-file has no value",
		"password = hunter2":            "write `password VALUE`",
		"password=hunter2":              "did you mean `password VALUE`?",
		"RLSERVER_PASSWORD=hunter2":     "did you mean `password VALUE`?",
		"requirepass hunter2":           "did you mean `password VALUE`?",
		"hunter2":                       "a line must be `name value`",
		"max_memory 64mb":               "did you mean `max-memory 64mb`?",
		"max-memory=64mb":               "did you mean `max-memory 64mb`?",
		"--max-memroy: 64mb":            "did you mean `max-memory 64mb`?",
		`dir "/var/lib`:                 "matching \" or '",
		"max-memory 1kb":                "must be at least 1mb",
		"max-args 0":                    "must be 16 to",
		"max-clients-per-addr -1":       "must be at least 0",
		"max-clients 5.000":             "want a whole number",
		"addr 127.0.0.1:":               "is not a valid host:port",
		"addr 127.0.0.1:99999":          "is not a valid host:port",
		"admin-addr 127.0.0.1:7379":     "each needs its own port",
		"dir /dev/null":                 "must be a directory",
		"password-file /nonexistent/pw": "no such file",
	} {
		t.Run(line, func(t *testing.T) {
			file := servertest.WriteFile(t, "rlserver.conf", "# comment\n"+line+"\n")
			_, err := Parse([]string{"--config", file}, environ(nil))
			if err == nil {
				t.Fatal("no error")
			}
			rest, located := strings.CutPrefix(err.Error(), file+": line 2: ")
			if !located || !strings.Contains(rest, want) || strings.Contains(rest, "hunter2") {
				t.Errorf("got %v\nwant line 2 and %s", err, want)
			}
		})
	}
}

// A flag's name inside a value does not make a mistake that of the flag's line in the file.
func TestMistakeGetsNoLineFromItsValue(t *testing.T) {
	file := servertest.WriteFile(t, "rlserver.conf", "max-key 100\n")
	for _, arg := range []string{"--log-format=text --max-key 5", "--password-file=/nonexistent/a--max-key"} {
		_, err := Parse([]string{"--config", file, arg}, environ(nil))
		if err == nil || strings.Contains(err.Error(), file) {
			t.Errorf("%s: got %v, want an error without a line", arg, err)
		}
	}
}

func TestFlagMistakes(t *testing.T) {
	for args, want := range map[string]string{
		"--admin-password --huge-pages": "--admin-password has no value",
		"--dir --password=hunter2":      "--dir has no value",
		"--password-file=":              "--password-file has no value",
		"---password=hunter2":           "with two dashes",
		"-password=hunter2":             "with two dashes\nDid you mean --password?",
		"hunter2":                       "unexpected argument: word 1 after rlserver is not a flag; write a boolean value as --flag=false",
		"--redirect -- - hunter2":       "word 3 after rlserver is not a flag",
		"--max-log x":                   `invalid argument "x" for "--max-log" flag: want a whole number`,
		"--nosuch hunter2":              "unknown flag: --nosuch",
		"--log-level":                   "flag needs an argument: --log-level",
	} {
		_, err := Parse(strings.Fields(args), environ(nil))
		if err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "hunter2") {
			t.Errorf("%s: got %v, want %s", args, err, want)
		}
	}
}

// A flag, an environment variable and a line of the --config file accept the same values.
func TestSettingValues(t *testing.T) {
	for _, test := range []struct{ name, value, want string }{
		{"idle-timeout", "1d", "24h"},
		{"idle-timeout", "300", "5m"},
		{"sync", "2", "2s"},
		{"sync", "no", "off"},
		{"log-level", "warning", "WARN"},
		{"log-format", "JSON", "json"},
		{"on-error", "fail_open", "local"},
		{"on-error", "FAIL_CLOSED", "closed"},
		{"huge-pages", "yes", "true"},
		{"huge-pages", "Off", "false"},
		{"max-clients", "1_000", "1000"},
		{"max-log", "1e3", "1000"},
		{"max-key", "0100", "100"},
		{"max-memory", "1.5 GB", "1536mb"},
	} {
		t.Run(test.name+" "+test.value, func(t *testing.T) {
			fromVariable, err := Parse(nil, environ(map[string]string{EnvName(test.name): test.value}))
			if err != nil {
				t.Fatal(err)
			}
			fromFile := mustParse(t, "--config", servertest.WriteFile(t, "conf", test.name+" "+test.value))
			for i, cfg := range []*Config{fromVariable, fromFile, mustParse(t, "--"+test.name+"="+test.value)} {
				if got := cfg.flagSet.Lookup(test.name).Value.String(); got != test.want {
					t.Errorf("source %d: got %s, want %s", i, got, test.want)
				}
			}
		})
	}
}

func TestConfigLines(t *testing.T) {
	for line, want := range map[string]string{
		"max-memory\t64mb\t# tabs":    "64mb",
		`max-memory "64mb"`:           "64mb",
		`node-name 'it\'s # a' # "b"`: "it's # a",
		`node-name "a\x41\"\\" # "b"`: `aA"\`,
		"huge-pages # stands alone":   "true",
		"node-name\ta#b # ä":          "a#b",
	} {
		t.Run(line, func(t *testing.T) {
			cfg := mustParse(t, "--config", servertest.WriteFile(t, "conf", line))
			if got := cfg.flagSet.Lookup(strings.Fields(line)[0]).Value.String(); got != want {
				t.Errorf("got %s, want %s", got, want)
			}
		})
	}
}

func TestPasswordHasNoQuotesOrMark(t *testing.T) {
	cfg := mustParse(t, "--config", servertest.WriteFile(t, "conf", `password "x #y" # comment`), "--admin-password-file", servertest.WriteFile(t, "pw", "\ufeffz\n"))
	for login, want := range map[[2]string]bool{
		{"default", "x #y"}: true, {"default", `"x #y"`}: false, {"default", `"x`}: false, {"default", ""}: false,
		{"admin", "z"}: true, {"admin", "\ufeffz"}: false, {"admin", "x #y"}: false,
	} {
		if got := logsIn(cfg, login[0], login[1]); got != want {
			t.Errorf("%q: got %v, want %v", login, got, want)
		}
	}
	cfg = mustParse(t, "--config", servertest.WriteFile(t, "conf", `password "old one"`), "--password", "new")
	if logsIn(cfg, "default", "old one") {
		t.Error("the file's password works although a flag overrides it")
	}
}

func TestFilesAsSaved(t *testing.T) {
	ca := servertest.NewAuthority(t, "ca")
	cert, key := ca.Server(t)
	for form := range servertest.SavedForms("") {
		t.Run(form, func(t *testing.T) {
			saved := func(text string) string { return servertest.WriteFile(t, "file", servertest.SavedForms(text)[form]) }
			for flag, text := range map[string]string{
				"--config": "max-key 5\npassword pä😀\n", "--password-file": "pä😀\n", "--acl-file": "user a off\nuser default on >pä😀\n",
			} {
				if cfg := mustParse(t, flag, saved(text)); !logsIn(cfg, "default", "pä😀") || logsIn(cfg, "default", "other") {
					t.Errorf("%s: the password is not the file's", flag)
				}
			}
			files := servertest.TLSFiles{Cert: saved(string(cert)), Key: saved(strings.ReplaceAll(string(key), "\n", "\n  ")), CA: saved(string(servertest.EncodePEM(ca.Cert)))}
			mustParse(t, files.Flags(true)...)
			if _, err := (&TLSFlags{files.CA, files.Cert, files.Key}).ClientConfig(); err != nil {
				t.Error(err)
			}
		})
	}
}

func TestPasswordAfterNopassIsRequired(t *testing.T) {
	cfg := mustParse(t, "--acl-file", servertest.WriteFile(t, "acl", "user default on nopass ~* +@all >pw\n"))
	if logsIn(cfg, "default", "other") || !logsIn(cfg, "default", "pw") {
		t.Error("nopass is still in effect")
	}
}

func TestBusSecretKeepsItsBytes(t *testing.T) {
	const secret = "\ufeff0123456789abcdef"
	file := servertest.WriteFile(t, "secret", secret+"\r\n")
	if got := mustParse(t, "--cluster-secret-file", file).Cluster.secrets.Load().cluster.values[0]; got != secret {
		t.Errorf("got %q", got)
	}
}
