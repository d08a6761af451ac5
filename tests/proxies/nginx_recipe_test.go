package proxies_test

import (
	"net/http"
	"path/filepath"
	"strings"
	"testing"

	"github.com/rlserver/rlserver/internal/testing/servertest"
	"github.com/rlserver/rlserver/tests/harness"
)

const nginxModules = "/usr/lib/nginx/modules/"

func nginxRecipe() proxy {
	p := nginx()
	p.name = "../recipes/nginx"
	return p
}

// startRecipe runs the Lua recipe with Debian's names of its modules.
func startRecipe(t *testing.T, node *harness.Server, edits ...string) *site {
	t.Helper()
	const lua = nginxModules + "ngx_http_lua_module.so"
	servertest.Need(t, "test", "-e", lua, "-a", "-e", "/usr/share/lua/5.1/nginx/redis.lua")
	return nginxRecipe().start(t, node.Addr, append(edits,
		"events {}", "load_module "+nginxModules+"ndk_http_module.so; load_module "+lua+"; events {}",
		"http {", "http { access_log off;", "resty.redis", "nginx.redis", "set_timeout(200)", "set_timeout(30000)",
		"7379", strings.TrimPrefix(node.Addr, "127.0.0.1:"),
	)...)
}

// TestNginxRecipe checks the Lua recipe for the mistakes that the tests of forward-auth look for.
func TestNginxRecipe(t *testing.T) {
	t.Parallel()
	servertest.Need(t, nginx().probe...)
	node := harness.StartServer(t)
	harness.Dial(t, node.Addr, nil).Expect(t, "RL.POLICY.SET pages LIMIT 1000 WINDOW 366d ENDPOINT /pages/**", ":")
	s := startRecipe(t, node)
	checkUpgrades(t, s)
	for _, line := range []string{strings.Repeat("M", 3000) + " /pages/1", "GET /a/%2e%2e/pages/1"} {
		if got := s.send(t, request{line: line}); got.status != http.StatusBadRequest {
			t.Errorf("%.30s got %d, want 400", line, got.status)
		}
	}

	root := t.TempDir()
	servertest.ReplaceFile(t, filepath.Join(root, "index.html"), []byte("the page"))
	// Both paths of the redirect match the policy.
	files := "location /pages/index.html { alias " + root + "/index.html; } try_files $uri /pages/index.html;"
	files += " location = / { return 200; }" // start waits for this path
	for _, location := range []string{files, "rewrite ^/pages/a$ /pages/b last; " + files} {
		s = startRecipe(t, node, nginxPass, location)
		before := s.send(t, request{line: "GET /pages/a"})
		after := s.send(t, request{line: "GET /pages/a"})
		if charged := remainingUnits(before) - remainingUnits(after); charged != 1 || after.body != "the page" {
			t.Errorf("%s: got %d and a charge of %d units, want the page and 1", location, after.status, charged)
		}
	}
}
