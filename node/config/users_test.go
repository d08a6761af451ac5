package config

import (
	"strings"
	"testing"

	"github.com/rlserver/rlserver/internal/testing/servertest"
)

const proxyUser = "user proxy on >change-me ~* +@decide -rl.refund\n"

func TestPasswordsJoinTheACLFile(t *testing.T) {
	for _, c := range []struct {
		acl, variables string
		want           string // the logins that work, or the error
	}{
		{proxyUser, "RLSERVER_PASSWORD=app RLSERVER_ADMIN_PASSWORD=root", "default:app admin:root proxy:change-me"},
		{proxyUser, "RLSERVER_PASSWORD=app", "default:app proxy:change-me"},
		{proxyUser, "RLSERVER_ADMIN_PASSWORD=root", "admin:root proxy:change-me"},
		{proxyUser, "RLSERVER_CLI_PASSWORD=root", "proxy:change-me"},
		{"user default on nopass ~* +@read", "RLSERVER_ADMIN_PASSWORD=root", "default: default:app admin:root"},
		{"user admin on >root ~* +@all", "RLSERVER_PASSWORD=app RLSERVER_CLI_PASSWORD=root", "default:app admin:root"},
		{"user ops on >root ~* +@all", "RLSERVER_ADMIN_PASSWORD=root", "admin:root ops:root"},
		{"\nuser ops on >root ~* +@read", "RLSERVER_ADMIN_PASSWORD=root", "line 2) has the same password, and could change everything"},
		{"user default off", "RLSERVER_PASSWORD=app", "line 1) is defined by both"},
		{proxyUser, "RLSERVER_PASSWORD=app RLSERVER_ADMIN_PASSWORD=app", "the passwords of default and admin are the same"},
	} {
		variables := map[string]string{"RLSERVER_ACL_FILE": servertest.WriteFile(t, "users.acl", c.acl)}
		for pair := range strings.FieldsSeq(c.variables) {
			name, value, _ := strings.Cut(pair, "=")
			variables[name] = value
		}
		cfg, err := parseEnvironment(variables)
		if err != nil {
			if !strings.Contains(err.Error(), c.want) {
				t.Errorf("%q with %s: got %v, want %s", c.acl, c.variables, err, c.want)
			}
		} else if got := logins(NewUsers(cfg)); got != c.want {
			t.Errorf("%q with %s: got %s, want %s", c.acl, c.variables, got, c.want)
		}
	}
}

func logins(users *Users) string {
	var working []string
	for _, login := range []string{"default:", "default:app", "admin:", "admin:root", "ops:root", "proxy:change-me"} {
		name, password, _ := strings.Cut(login, ":")
		if _, ok := users.Current().Authenticate([]byte(name), []byte(password)); ok {
			working = append(working, login)
		}
	}
	return strings.Join(working, " ")
}

func TestReloadOfPasswordsAndACLFile(t *testing.T) {
	file := servertest.WriteFile(t, "users.acl", proxyUser)
	cfg, err := parseEnvironment(map[string]string{"RLSERVER_ACL_FILE": file, "RLSERVER_PASSWORD": "app"})
	if err != nil {
		t.Fatal(err)
	}
	users := NewUsers(cfg)
	loggedIn, _ := users.Current().Authenticate([]byte("default"), []byte("app"))

	servertest.ReplaceFile(t, file, []byte("user default on nopass ~* +@all"))
	if err := users.Reload(); err == nil || logins(users) != "default:app proxy:change-me" {
		t.Errorf("after a second definition: got the error %v and the logins %s", err, logins(users))
	}
	servertest.ReplaceFile(t, file, []byte("user ops on >root ~* +@all"))
	if err := users.Reload(); err != nil || logins(users) != "default:app ops:root" || loggedIn.Current() == nil {
		t.Errorf("got the error %v, the logins %s, and the user %v for an open connection", err, logins(users), loggedIn.Current())
	}
}

func TestAnonymousProxiesNeedAnEffect(t *testing.T) {
	variables := map[string]string{"RLSERVER_ANONYMOUS_PROXIES": "true"}
	if _, err := parseEnvironment(variables); err == nil || !strings.Contains(err.Error(), "needs --http-addr or --grpc-addr") {
		t.Errorf("without a listener: got %v", err)
	}
	variables["RLSERVER_GRPC_ADDR"] = "127.0.0.1:10379"
	if cfg, err := parseEnvironment(variables); err != nil || !strings.Contains(strings.Join(cfg.warnings(), ""), "restricts nobody") {
		t.Errorf("without a password: got no warning, or the error %v", err)
	}
	variables["RLSERVER_GRPC_ADDR"] = "0.0.0.0:10379"
	if _, err := parseEnvironment(variables); err == nil || !strings.Contains(err.Error(), "open to the network") {
		t.Errorf("on the network without a password: got %v", err)
	}
}

func TestCheckWarnsThatPatternsDoNotConfine(t *testing.T) {
	for rules, want := range map[string]string{
		"~staging:* +@all":                                  "@admin",
		"~staging:* +@read +rl.policy.del":                  "rl.policy.del",
		"~staging:* +flushall":                              "flushall",
		"~staging:* +@all -@admin +@clients +rl.reset +del": "",
		"~staging:* +@all off":                              "",
		"~* +@all":                                          "",
	} {
		var stdout, stderr strings.Builder
		mustParse(t, "--acl-file", servertest.WriteFile(t, "acl", "user staging on >pw "+rules)).PrintCheck(&stdout, &stderr)
		if strings.Contains(stderr.String(), "line 1: key patterns do not confine "+want) != (want != "") {
			t.Errorf("%s: got %q, want a warning about %q", rules, &stderr, want)
		}
	}
}
