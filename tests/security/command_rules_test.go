package security_test

import (
	"errors"
	"fmt"
	"io"
	"net/http"
	"regexp"
	"strings"
	"testing"

	"github.com/rlserver/rlserver/internal/testing/servertest"
	"github.com/rlserver/rlserver/tests/harness"
)

// askAs sends "METHOD URL [JSON]" as a user whose password is pw, and returns the status and the body.
func askAs(t *testing.T, user, line string) string {
	t.Helper()
	words := append(strings.SplitN(line, " ", 3), "")
	request, err := http.NewRequestWithContext(t.Context(), words[0], "http://"+words[1], strings.NewReader(words[2]))
	if err != nil {
		t.Fatal(err)
	}
	request.Close = true
	request.SetBasicAuth(user, "pw")
	request.Header.Set("Content-Type", "application/json")
	request.Header.Set("X-Forwarded-Method", "GET")
	request.Header.Set("X-Forwarded-Uri", "/")
	reply, err := http.DefaultClient.Do(request)
	if err != nil {
		t.Fatal(err)
	}
	body, err := io.ReadAll(reply.Body)
	if err := errors.Join(err, reply.Body.Close()); err != nil {
		t.Fatal(err)
	}
	return fmt.Sprintf("%d %s", reply.StatusCode, body)
}

func loginAs(t *testing.T, s *harness.Server, user string) *harness.Client {
	t.Helper()
	c := harness.Dial(t, s.Addr, nil)
	c.Expect(t, "AUTH "+user+" pw", "+OK")
	return c
}

func TestCommandRules(t *testing.T) {
	s := harness.StartServer(t, harness.ProxyFlags("--acl-file", servertest.WriteFile(t, "users.acl", `
user ops     on >pw ~* +@all
user app     on >pw ~* +@decide
user proxy   on >pw ~* +@decide -RL.Refund -rl.allow -cl.throttle
user checker on >pw ~* +rl.check
user other   on >pw ~* +@decide -rl.check -rl.usage
user careful on >pw ~* +@all -rl.reset -rl.policydel -rl.client.del -rl.grant
user blind   on >pw ~* +@read -rl.top -rl.explain -rl.policy.list -rl.client.list
user support on >pw ~* +@read +rl.reset
`))...)
	ops := loginAs(t, s, "ops")
	ops.Do(t, "RL.POLICY.SET quota LIMIT 100 WINDOW 300d")
	ops.Do(t, "RL.CHECK c1 COST 60")
	admin, api := s.AdminAddr, s.HTTPAddr
	if got := askAs(t, "ops", "PUT "+admin+"/v1/envoy "+harness.CallerDomain); !strings.HasPrefix(got, "200") {
		t.Fatal(got)
	}
	envoy := func(fields string) string {
		return "POST " + api + `/json {"domain":"edge","descriptors":[{"entries":[{"key":"k","value":"v"}]` + fields + "}]}"
	}
	refund := "POST " + api + `/v1/refund {"key":"c1","units":10,"policy":"quota"}`
	forwardAuth := "GET " + api + "/v1/forward-auth?client=text:c2"
	for _, row := range []struct{ user, request, want string }{
		{"proxy", refund, "403 .*RL.REFUND"},
		{"checker", refund, "403"},
		{"proxy", "POST " + api + `/v1/allow {"key":"k","limit":1,"window":"1s"}`, "403"},
		{"checker", "POST " + api + `/v1/check {"client":"c2"}`, "200"},
		{"other", "POST " + api + `/v1/check {"client":"c2"}`, "403"},
		{"other", "POST " + api + `/v1/usage {"client":"c2"}`, "403"},
		{"checker", forwardAuth, "200"},
		{"other", forwardAuth, "500"},

		{"proxy", envoy(`,"hitsAddend":5`), `200 .*"limitRemaining":999999995`},
		{"proxy", envoy(`,"isNegativeHits":true`), "403 .*RL.REFUND"},
		{"proxy", envoy(`,"limit":{"requestsPerUnit":9,"unit":"YEAR"}`), "403 .*RL.ALLOW"},
		{"other", envoy(""), "403 .*RL.CHECK"},
		{"app", envoy(`,"isNegativeHits":true`), `200 .*"limitRemaining":999999996`},

		{"careful", "POST " + admin + "/v1/reset?client=c1 {}", "403 .*RL.RESET"},
		{"careful", "PUT " + admin + "/v1/restore x", "403"},
		{"careful", "DELETE " + admin + "/v1/policies/quota", "403"},
		{"careful", "DELETE " + admin + "/admin/policies/c1", "403"},
		{"careful", "PUT " + admin + `/v1/policies {"policies":[]}`, "403"},
		{"careful", "POST " + admin + "/v1/unblock?client=c1 {}", "403"},
		{"careful", "PUT " + admin + `/v1/clients/c3 {"tier":"pro"}`, "20[01]"},
		{"careful", "DELETE " + admin + "/v1/clients/c3", "403"},
		{"careful", "PATCH " + admin + `/v1/clients [{"name":"c3","delete":true}]`, "403 .*RL.CLIENT.DEL"},
		{"careful", "PATCH " + admin + `/v1/clients [{"name":"c3","tier":"free"}]`, "200"},
		{"careful", "PUT " + admin + `/v1/clients/c1/grants/quota {"units":5}`, "403"},
		{"careful", "POST " + admin + "/v1/grant {}", "403"},
		{"blind", "GET " + admin + "/v1/status", "200"},
		{"blind", "GET " + admin + "/nodes", "200"},
		{"blind", "GET " + admin + "/nodes?client=c1", "403"},
		{"blind", "GET " + admin + "/v1/top", "403"},
		{"blind", "GET " + admin + "/v1/explain?client=c1", "403"},
		{"blind", "GET " + admin + "/v1/clients", "403"},
		{"blind", "GET " + admin + "/policies", "403"},
		{"blind", "GET " + admin + "/live?view=policies", "403"},
		{"support", "POST " + admin + "/v1/reset?client=c2 {}", "200"},
		{"support", "POST " + admin + "/v1/block?client=c2 {}", "403"},
		{"support", "GET " + admin + "/v1/backup", "403"},

		{"app", refund, `200 {"refunded":10,"remaining":50}`},
	} {
		if got := askAs(t, row.user, row.request); !regexp.MustCompile("^" + row.want).MatchString(got) {
			t.Errorf("%s, %s: got %.300s, want %s", row.user, row.request, got, row.want)
		}
	}
	for user, status := range map[string]int{"checker": http.StatusOK, "other": http.StatusForbidden} {
		caller := s.NewCaller(t, "grpc", nil)
		caller.User, caller.Password = user, "pw"
		caller.Expect(t, status)
	}

	const noRefund = "-NOPERM this user has no permissions to run the 'rl.refund' command"
	proxy := loginAs(t, s, "proxy")
	proxy.Expect(t, "RL.REFUND c1 1000 POLICY quota", noRefund)
	proxy.Expect(t, "MULTI", "+OK")
	proxy.Expect(t, "rl.refund c1 1000 POLICY quota", noRefund)
	proxy.Expect(t, "EXEC", "-EXECABORT Transaction discarded because of previous errors.")

	// A request with an ID gives back only what it has reserved itself.
	for _, cost := range []string{"1", "1000000000000", "0 END"} {
		proxy.Do(t, "RL.CHECK c1 ID x COST "+cost)
	}
	if got := askAs(t, "proxy", "POST "+api+`/v1/usage {"client":"c1"}`); !strings.Contains(got, `"used":50,`) {
		t.Errorf("got %s, want 50 used units", got)
	}
}
