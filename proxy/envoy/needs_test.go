package envoy

import (
	"testing"
	"time"
)

const lacksEntries = "lacks entries that policies need"

func TestWarningOfMissingEntries(t *testing.T) {
	const all = "method=GET,path=/|host=shop|remote_address=192.0.2.1"
	for _, test := range []struct{ policy, call, want string }{
		{"endpoint: POST /login", all, ""},
		{"endpoint: POST /login", "remote_address=192.0.2.1", `keys="method, path" policy=p`},
		{"endpoint: [/a, POST /b]", "client=c,path=/", "keys=method "},
		{"endpoint: /login", "client=c,path=/", ""},
		{"endpoint: /login, mode: 'off'", "client=c", ""},
		{"endpoint: /login", "budget=tokens,@hitsAddend=70", ""},
		{"per: [Endpoint]", "client=c", "keys=path "},
		{"per: [address, host]", all, ""},
		{"per: [address, host]", "client=c", `keys="host, remote_address"`},
		{"attr: {address: 10.0.0.0/8}", "client=c", "keys=remote_address "},
		{"tier: pro, per: [org]", "client=c", ""}, // a record may have them
	} {
		withNode(t, checked, func(t *testing.T, n *testNode) {
			n.setPolicies(t, "- {name: p, limit: 99, window: 1h, "+test.policy+"}")
			for range 4 { // in two minutes
				askJSON(t.Context(), t, n, step{call: test.call}.request())
				<-time.After(30 * time.Second)
			}
			if test.want == "" {
				expectLogged(t, n, lacksEntries, 0)
			} else {
				expectLogged(t, n, "domain=shop "+test.want, 2)
			}
		})
	}
}

// An entry that only some visitors have is missed once, and only if no call has had it.
func TestWarningOfOptionalEntries(t *testing.T) {
	withNode(t, checked, func(t *testing.T, n *testNode) {
		const org = "- {name: a, limit: 99, window: 1h, per: [org, user]}\n"
		for _, policies := range []string{org, org + "- {name: b, limit: 99, window: 1h, per: [team]}"} {
			n.setPolicies(t, policies)
			n.policies.Store(n.View().WithRecords(nil))
			for _, call := range []string{"client=c,org=o", "client=c", "client=c"} {
				<-time.After(time.Minute)
				askJSON(t.Context(), t, n, requestOf(call))
			}
		}
		expectLogged(t, n, lacksEntries, 1)
		expectLogged(t, n, "keys=team ", 1)
	})
}
