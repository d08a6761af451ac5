package config

import (
	"os"
	"runtime"
	"strings"
	"testing"
)

func parseEnvironment(variables map[string]string) (*Config, error) {
	return Parse(nil, environ(variables))
}

func TestVariablesFromFiles(t *testing.T) {
	for _, form := range []string{"@\r", "@\r\n", "@\n", "\ufeff@\r"} {
		saved := func(value string) string { return strings.Replace(form, "@", value, 1) }
		cfg, err := parseEnvironment(map[string]string{
			"RLSERVER_PASSWORD": saved("app"), "RLSERVER_ADMIN_PASSWORD": saved("root"), "RLSERVER_DIR": saved("data"),
			"RLSERVER_ADDR": saved("127.0.0.1:1"), "RLSERVER_NODE_NAME": saved("n1"), "RLSERVER_HTTP_ADDR": saved(""),
		})
		if err != nil {
			t.Errorf("%q: %v", form, err)
			continue
		}
		if cfg.Addr != "127.0.0.1:1" || cfg.NodeName != "n1" || cfg.HTTPAddr != "" || cfg.Cluster.Dir != "data" {
			t.Errorf("%q: got %q", form, []string{cfg.Addr, cfg.NodeName, cfg.HTTPAddr, cfg.Cluster.Dir})
		}
		for user, password := range map[string]string{"default": "app", "admin": "root"} {
			if !logsIn(cfg, user, password) || logsIn(cfg, user, saved(password)) || logsIn(cfg, user, saved("")) {
				t.Errorf("%q: %s does not have exactly the password without its line end", form, user)
			}
		}
		for _, name := range []string{"RLSERVER_PASSWORD", "RLSERVER_ACL_FILE"} {
			if cfg, err := parseEnvironment(map[string]string{name: saved("")}); err == nil && cfg.AccessMode() == "open" {
				t.Errorf("%q: a blank %s leaves the server open", form, name)
			}
		}
	}
}

func TestDataDirectoryWithLineEndMustBeRenamed(t *testing.T) {
	if runtime.GOOS == "windows" {
		t.Skip("a name cannot have a line end")
	}
	dir := t.TempDir() + "/data\r"
	if err := os.Mkdir(dir, 0o700); err != nil {
		t.Fatal(err)
	}
	variables := map[string]string{"RLSERVER_DIR": dir}
	if _, err := parseEnvironment(variables); err == nil || !strings.Contains(err.Error(), `data\r" has a line end`) {
		t.Errorf("got %v", err)
	}
	renamed := strings.TrimSpace(dir)
	if err := os.Rename(dir, renamed); err != nil {
		t.Fatal(err)
	}
	if cfg, err := parseEnvironment(variables); err != nil || cfg.Cluster.Dir != renamed {
		t.Errorf("after the renaming: %v", err)
	}
}
