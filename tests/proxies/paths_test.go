package proxies_test

import (
	"net/http"
	"testing"

	"github.com/rlserver/rlserver/internal/testing/servertest"
	"github.com/rlserver/rlserver/tests/harness"
)

// TestLoosePaths checks that no spelling of a used-up path reaches the application.
func TestLoosePaths(t *testing.T) {
	t.Parallel()
	for _, p := range []proxy{nginx(), caddy(), traefik()} {
		t.Run(p.name, func(t *testing.T) {
			servertest.Need(t, p.probe...)
			node := harness.StartServer(t, "--http-addr", servertest.FreeAddr(t))
			c := harness.Dial(t, node.Addr, nil)
			c.Expect(t, "RL.POLICY.SET login LIMIT 1 WINDOW 1h ENDPOINT /api/login PER client,endpoint", ":")
			c.Expect(t, "RL.POLICY.SET cafe LIMIT 0 ENDPOINT /caf%C3%A9", ":")
			s := p.start(t, node.HTTPAddr)
			expectStatus(t, s, request{line: "POST /api/login"}, http.StatusOK)

			for _, path := range []string{
				"/API/LOGIN", "/api/login/", "/api%2Flogin", "/api%2flogin", "/api/login;x=1", "/Api;v=1%2fLogin;x/",
				"/api/login;x=%2Fy", `/api\login`, "/caf%C3%A9", "/CAF%c3%a9/",
			} {
				s.expect(t, request{line: "POST " + path}, http.StatusTooManyRequests)
			}
			for _, path := range []string{"/free/..;/api/login", "/free%2F..;x%2Fapi/login", "/api%2Fx/../login"} {
				// A proxy that resolves dot segments itself may pass on a harmless path.
				got := s.send(t, request{line: "POST " + path})
				if got.status != http.StatusBadRequest && got.app.Line != "POST /login" {
					t.Errorf("%s: got %d %.200s, want 400", path, got.status, got.body)
				}
			}

			exact := p.start(t, node.HTTPAddr, "client=address", "client=address&paths=exact")
			exact.expect(t, request{line: "POST /api/login"}, http.StatusTooManyRequests)
			if got := exact.send(t, request{line: "POST /API/LOGIN"}); !got.passed() {
				t.Errorf("with paths=exact: got %d %.200s, want the application's response", got.status, got.body)
			}
		})
	}
}
