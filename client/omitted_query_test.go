package client_test

import (
	"log"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/rlserver/rlserver/client"
	"github.com/rlserver/rlserver/client/httplimit"
	"github.com/rlserver/rlserver/internal/testing/servertest"
)

func TestMiddlewareWarnsOfAnOmittedQuery(t *testing.T) {
	t.Parallel()
	s, _ := withQueryPolicies(t)
	route := func(r *http.Request) string { return r.URL.Path }
	for name, tc := range map[string]struct {
		rule           httplimit.Rule
		target, policy string
	}{
		"PER":           {httplimit.Rule{}, "/search?q=secret", "search"},
		"a condition":   {httplimit.Rule{}, "/list?full=1&token=secret", "full"},
		"a block":       {httplimit.Rule{}, "/debug?full=1", "closed"},
		"a price":       {httplimit.Rule{}, "/report?full=1", "credits"},
		"Endpoint":      {httplimit.Rule{Endpoint: route}, "/search?q=a", "search"},
		"a reservation": {httplimit.Rule{HandlerCost: true}, "/search?q=a", "search"},
	} {
		t.Run(name, func(t *testing.T) {
			warnings := make(chan string, 10)
			events := client.Events{Warning: func(text string) { warnings <- text }}
			c := newClient(t, client.Options{Addrs: []string{s.addr}, Events: events})
			for range cap(warnings) {
				visit(c, tc.rule, "", "GET", tc.target)
			}
			eventually(t, "a warning", func() bool { return len(warnings) > 0 })
			c.Close()
			got := <-warnings
			if !strings.Contains(got, `"`+tc.policy+`"`) || !strings.Contains(got, "Rule.URI") || strings.Contains(got, "secret") {
				t.Error(got)
			}
			if len(warnings) > 0 {
				t.Errorf("%d further warnings", len(warnings))
			}
		})
	}
}

func TestNoWarningIfTheQueryDoesNotMatter(t *testing.T) {
	t.Parallel()
	_, c := withQueryPolicies(t)
	visit(c, httplimit.Rule{URI: true}, "", "GET", "/search?q=a")
	visit(c, httplimit.Rule{Limit: yearly(1)}, "", "GET", "/search?q=a")
	visit(c, httplimit.Rule{}, "", "GET", "/list")
	visit(c, httplimit.Rule{}, "", "GET", "/list?q="+strings.Repeat("a", 1024))
	if c.HasProbed() {
		t.Error("a probe has started")
	}
	for _, request := range []client.Request{
		{Client: "ada", Endpoint: "GET /other"},
		{Client: "ada", Endpoint: "GET /list"},
		{Client: "ada", Endpoint: "GET /LIST/"},
		{Client: "ada", Endpoint: "GET /search", Attrs: []client.Attr{{Name: "query.q", Value: "a"}}},
	} {
		if got := c.MissedPolicy(request, "q=a"); got != "" {
			t.Errorf("%+v misses %s", request, got)
		}
	}
}

// lines is a log that a test can wait for.
type lines chan string

func (l lines) Write(line []byte) (int, error) {
	l <- string(line)
	return len(line), nil
}

// The user may not read policies, and the application has set no Events.
func TestWarningOfAnOmittedQueryIsLogged(t *testing.T) {
	logged := make(lines, 1)
	defer log.SetOutput(log.Writer()) //nolint:forbidigo // the default logger of slog writes there
	log.SetOutput(logged)             //nolint:forbidigo // likewise
	users := servertest.WriteFile(t, "users.acl", "user default on nopass ~* +@all\nuser app on >pw ~* +@decide\n")
	s, _ := withPolicies(t, []string{"--acl-file", users}, client.Policy{Name: "search", Per: "query.q", Limit: yearly(1)})
	c := newClient(t, client.Options{Addrs: []string{s.addr}, Username: "app", Password: "pw"})
	visit(c, httplimit.Rule{}, "", "GET", "/search?q=a")
	eventually(t, "a warning", func() bool { return len(logged) > 0 })
	if got := <-logged; !strings.Contains(got, "WARN") || !strings.Contains(got, "Rule.URI") {
		t.Error(got)
	}
}

func TestProbesOfAnOmittedQueryAreRare(t *testing.T) {
	t.Parallel()
	if got, want := client.ProbesIn(1000*time.Second, 10_000), 20+99; got != want {
		t.Errorf("10,000 requests in 1,000 s start %d probes, want %d", got, want)
	}
}
