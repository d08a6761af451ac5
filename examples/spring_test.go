package examples_test

import (
	"net/http"
	"strings"
	"testing"

	"github.com/rlserver/rlserver/internal/testing/servertest"
)

func springRecipe() recipe {
	return recipe{
		name: "spring", file: "spring/pom.xml",
		probe:   []string{"test", "-e", "target/.installed"},
		install: "default-jdk-headless maven; then tests/clients/java/install",
		command: []string{
			"java", "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-XX:-UsePerfData", "-Djava.io.tmpdir=" + bin,
			"-cp", "target/classes:target/dependency/*", "example.Application",
		},
	}
}

// TestSpringKeepsLimiting starts the application before rlserver, and then restarts rlserver. Both
// times, no request that Spring routes to a blocked endpoint may pass.
func TestSpringKeepsLimiting(t *testing.T) {
	servertest.Long(t)
	t.Parallel()
	addr := servertest.FreeAddr(t)
	site := "http://" + springRecipe().start(t, addr, "SERVER_FORWARDHEADERSSTRATEGY=native", waitForLimiter)
	expect := func(want int, path string, fields ...string) {
		t.Helper()
		expectStatus(t, want, site+path, fields...)
	}
	for range 2 {
		expect(http.StatusOK, "/items/7")
		limiter := startServer(t, "--addr", addr)
		redis(t, addr, "RL.POLICY.SET", "item", "LIMIT", "0", "ENDPOINT", "GET /items/*")
		eventually(t, "the application to connect", func() bool {
			status, _ := sendRequest(t, http.MethodGet, site+"/items/1")
			return status == http.StatusTooManyRequests
		})
		for _, path := range []string{"/items/7", "/items;v=1/7", "/%69tems/7", "/items/.", "/items/.."} {
			expect(http.StatusTooManyRequests, path)
		}
		for _, id := range []string{"..;x", "%2e", strings.Repeat("7", 5000)} {
			expect(http.StatusBadRequest, "/items/"+id)
		}
		for _, address := range []string{"nonsense", strings.Repeat("a", 5000)} {
			expect(http.StatusBadRequest, "/items/7", "X-Forwarded-For", address)
		}
		limiter.kill()
	}
}
