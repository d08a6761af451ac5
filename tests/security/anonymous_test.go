package security_test

import (
	"net/http"
	"os/exec"
	"strings"
	"testing"

	"github.com/rlserver/rlserver/internal/testing/servertest"
	"github.com/rlserver/rlserver/tests/harness"
)

// TestAnonymousProxies checks that a caller without a password gets decisions, and nothing else.
func TestAnonymousProxies(t *testing.T) {
	s := harness.StartServer(t, harness.ProxyFlags("--anonymous-proxies", "--password-file", servertest.WriteFile(t, "password", "pw"))...)
	for _, c := range []struct {
		path, body string
		want       int
	}{
		{"/v1/forward-auth?client=text:a", "", http.StatusOK},
		{"/v1/check", `{"client": "a"}`, http.StatusOK},
		{"/json", `{"domain": "d", "descriptors": [{}]}`, http.StatusOK},
		{"/json", `{"domain": "d", "descriptors": [{"is_negative_hits": true}]}`, http.StatusForbidden},
		{"/json", `{"domain": "d", "descriptors": [{"limit": {"requests_per_unit": 1, "unit": "DAY"}}]}`, http.StatusForbidden},
		{"/v1/allow", `{"key": "a", "limit": 1, "window": "1s"}`, http.StatusForbidden},
		{"/v1/refund", `{"key": "a", "units": 1}`, http.StatusForbidden},
		{"/v1/usage", `{"client": "a"}`, http.StatusForbidden},
	} {
		request, err := http.NewRequestWithContext(t.Context(), http.MethodPost, "http://"+s.HTTPAddr+c.path, strings.NewReader(c.body))
		if err != nil {
			t.Fatal(err)
		}
		request.Header = http.Header{"X-Forwarded-Method": {"GET"}, "X-Forwarded-Uri": {"/"}}
		reply, err := servertest.HTTPClient(t).Do(request)
		if err != nil {
			t.Fatal(err)
		}
		if reply.Body.Close(); reply.StatusCode != c.want {
			t.Errorf("%s %s: got %d, want %d", c.path, c.body, reply.StatusCode, c.want)
		}
	}

	caller := s.NewCaller(t, "grpc", nil)
	caller.Expect(t, http.StatusOK)
	caller.User, caller.Password = "default", "wrong"
	caller.Expect(t, http.StatusUnauthorized)
	caller = s.NewCaller(t, "http", nil)
	caller.User, caller.Password = "default", "pw"
	caller.Expect(t, http.StatusOK)

	harness.Dial(t, s.Addr, nil).Expect(t, "RL.CHECK a", "-NOAUTH")
	if status, _ := servertest.HTTPGet(t, "http://"+s.AdminAddr+"/v1/policies", "", ""); status != http.StatusUnauthorized {
		t.Errorf("the admin port answers %d, want 401", status)
	}
}

// TestPasswordVariableOfSubcommands starts a server and runs subcommands in one environment.
func TestPasswordVariableOfSubcommands(t *testing.T) {
	withVariable := func(args ...string) *exec.Cmd {
		cmd := harness.ServerCommand(t, args...)
		cmd.Env = append(cmd.Env, "RLSERVER_CLI_PASSWORD=root")
		return cmd
	}
	s := harness.StartCommand(t, withVariable("--addr", "127.0.0.1:0", "--admin-addr", "127.0.0.1:0", "--log-format", "json",
		"--acl-file", servertest.WriteFile(t, "users.acl", "user admin on >root ~* +@all\n"),
		"--password-file", servertest.WriteFile(t, "password", "pw")))
	for _, args := range [][]string{{"status", "--url", "http://" + s.AdminAddr}, {"cluster", "watch", "--addr", s.Addr}} {
		if got := servertest.Run(t, withVariable(args...)); got.Exit != 0 {
			t.Errorf("%s: got %+v", args, got)
		}
	}
}
