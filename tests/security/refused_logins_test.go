package security_test

import (
	"net/http"
	"strings"
	"testing"

	"github.com/rlserver/rlserver/internal/testing/servertest"
	"github.com/rlserver/rlserver/tests/harness"
)

func TestRefusedLoginsAreFindings(t *testing.T) {
	const secret = "typed-as-the-name"
	s := harness.StartServer(t, harness.ProxyFlags("--acl-file", servertest.WriteFile(t, "users.acl", `
user default on >pw ~* +@decide
user ops     on >pw ~* +@all
user viewer  on >pw ~* +@read
user proxy   on >pw ~other +@decide -rl.refund
`))...)
	get := func(path string) string { return askAs(t, "ops", "GET "+s.AdminAddr+path) }

	// Probes, a browser's first request, and commands that do not decide are no reason to worry.
	harness.Dial(t, s.Addr, nil).Do(t, "PING")
	harness.Dial(t, s.Addr, nil).Do(t, "HELLO 3")
	servertest.HTTPGet(t, "http://"+s.AdminAddr+"/", "", "")
	loginAs(t, s, "viewer").Do(t, "FLUSHALL")
	if status := get("/v1/status"); !strings.Contains(status, `"findings":[]`) {
		t.Fatalf("got %.500s", status)
	}

	for _, command := range []string{"HELLO 3 AUTH default wrong", "RL.CHECK c", "AUTH " + secret + " default"} {
		harness.Dial(t, s.Addr, nil).Do(t, command)
	}
	loginAs(t, s, "viewer").Do(t, "RL.CHECK c")
	loginAs(t, s, "proxy").Do(t, "RL.CHECK c")
	for _, protocol := range harness.Protocols() {
		for _, login := range [][2]string{{"proxy", "wrong"}, {"proxy", "pw"}, {"viewer", "pw"}, {secret, ""}, {}} {
			caller := s.NewCaller(t, protocol, nil)
			caller.User, caller.Password = login[0], login[1]
			if status, err := caller.Decide(); status == http.StatusOK || err != nil {
				t.Fatalf("%s as %s: %d, %v", protocol, login[0], status, err)
			}
		}
	}
	servertest.HTTPGet(t, "http://"+s.AdminAddr+"/metrics", "viewer", "wrong")

	for _, text := range []string{get("/v1/status"), get("/")} {
		for _, want := range []string{
			"refused the user default from 127.0.0.1 over RESP: wrong password",
			"refused a caller from 127.0.0.1 over RESP: no password",
			"refused a caller from 127.0.0.1 over RESP: unknown user",
			"refused the user viewer from 127.0.0.1 over RESP: it may not run RL.CHECK",
			"refused the user proxy from 127.0.0.1 over RESP: none of its key patterns",
			"refused the user proxy from 127.0.0.1 on --grpc-addr: wrong password",
			"refused the user proxy from 127.0.0.1 on --grpc-addr: none of its key patterns",
			"refused the user viewer from 127.0.0.1 on --grpc-addr: it lacks @decide",
			"refused a caller from 127.0.0.1 on --grpc-addr: no password",
			"refused the user proxy from 127.0.0.1 on --http-addr: none of its key patterns",
			"refused a caller from 127.0.0.1 on --http-addr: unknown user",
			"refused the user viewer from 127.0.0.1 on --admin-addr: wrong password",
		} {
			if !strings.Contains(text, want) {
				t.Errorf("%q is missing from %.100s", want, text)
			}
		}
		if strings.Contains(text, secret) {
			t.Errorf("an unknown name is shown in %.100s", text)
		}
	}

	askAs(t, "proxy", "GET "+s.HTTPAddr+"/v1/forward-auth?client=text:c")
	status := get("/v1/status")
	for _, want := range []string{`"needs_attention":false`, "on --http-addr: none of its key patterns matches (2 times"} {
		if !strings.Contains(status, want) {
			t.Errorf("%q is missing from %.5000s", want, status)
		}
	}
}
