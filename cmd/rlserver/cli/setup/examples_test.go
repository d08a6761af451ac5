package setup

import (
	"flag"
	"os"
	"path"
	"testing"
)

var rewrite = flag.Bool("rewrite", false, "write the files in examples/proxies")

// TestExamples holds the examples, which most tests of proxies run, against the templates.
func TestExamples(t *testing.T) {
	for name, firstPort := range map[string]int{
		"nginx/nginx.conf": 9379, "caddy/Caddyfile": 9379, "traefik/traefik.yml": 9379, "traefik/dynamic.yml": 9379,
		"ext-authz/envoy.yaml": 10379,
	} {
		v := view{Example: true, Dir: "/etc/traefik", Users: []user{{Name: "proxy", Rights: proxyRights, passwords: []string{"change-me"}}}}
		v.Listen, v.App = "127.0.0.1:8080", DefaultApp
		for i := range 3 {
			v.Asked = append(v.Asked, joinAddr("127.0.0.1", firstPort+i))
		}
		if v.Proxy = envoy; path.Dir(name) != "ext-authz" {
			v.Proxy = path.Dir(name)
			v.Asked, v.Spares = []string{gatewayAddr}, v.Asked
		}
		want, err := v.render(path.Base(name))
		if err != nil {
			t.Fatal(err)
		}
		file := "../../../../examples/proxies/" + name
		if *rewrite {
			if err := os.WriteFile(file, []byte(want), 0o644); err != nil {
				t.Fatal(err)
			}
		}
		if got, err := os.ReadFile(file); err != nil || string(got) != want {
			t.Errorf("%s differs from its template (%v): change cmd/rlserver/cli/setup/templates, and run make docs", name, err)
		}
	}
}
