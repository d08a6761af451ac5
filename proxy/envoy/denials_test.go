package envoy

import (
	"fmt"
	"strings"
	"testing"

	rls "github.com/envoyproxy/go-control-plane/envoy/service/ratelimit/v3"
	"google.golang.org/protobuf/encoding/protojson"

	"github.com/rlserver/rlserver/report/denylog"
)

func TestDenialsAreLogged(t *testing.T) {
	const rules = `descriptors:
- {key: user, rate_limit: {unit: hour, requests_per_unit: 0}}
- {key: team, rate_limit: {unit: hour, requests_per_unit: 0}}
- {key: trial, shadow_mode: true, rate_limit: {unit: hour, requests_per_unit: 0}}
`
	for _, c := range []struct{ domain, call, want string }{
		{"domain: shop\n", "user=ada|team=ada|trial=eve", "ada envoy:shop 1"},
		{checked, "api_key=secret|user=ada|team=eve", "acme envoy:shop 1"},
		{checked, "client=eve|user=ada", "eve ban 1"},
		{checked, "client=eve|remote_address=192.0.2.7", "eve ban 1 192.0.2.7 ban 1"},
		{checked, "api_key=secret|user=ada|remote_address=192.0.2.7", "acme envoy:shop 1 192.0.2.7 envoy:shop 1"},
		{"domain: shop\n", "user=ada|remote_address=192.0.2.7", "ada envoy:shop 1 192.0.2.7 envoy:shop 1"},
		{checked + "shadow: true\n", "client=eve", ""},
		{checked + "shadow: true\n", "user=ada", ""},
	} {
		n := newTestNode(t, c.domain+rules)
		n.setPolicies(t, "- {name: ban, client: eve, limit: 0}")
		var request rls.RateLimitRequest
		if err := protojson.Unmarshal([]byte(step{call: c.call}.request()), &request); err != nil {
			t.Fatal(err)
		}
		if _, err := n.answer(t.Context(), grpcRoute, onlyKey(""), &request); err != nil {
			t.Fatal(err)
		}
		var got []string
		for _, name := range []string{"acme", "ada", "eve", "192.0.2.7"} {
			for _, run := range n.cfg.Engine.Config().DenialLog.Find([]denylog.ID{denylog.IDOf([]byte(name))}, 0) {
				got = append(got, name, run.Policy, fmt.Sprint(run.Count))
			}
		}
		if strings.Join(got, " ") != c.want {
			t.Errorf("%q, %s: got %q, want %q", c.domain, c.call, got, c.want)
		}
	}
}
