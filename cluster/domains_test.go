package cluster

import (
	"errors"
	"strings"
	"testing"

	"github.com/rlserver/rlserver/internal/testing/servertest"
	"github.com/rlserver/rlserver/limit"
	"github.com/rlserver/rlserver/policy/envoyconfig"
	"github.com/rlserver/rlserver/raftfsm"
)

// replaceDomains applies YAML documents to a store and waits for the result.
func replaceDomains(t *testing.T, store envoyconfig.Store, text string, keep bool) error {
	t.Helper()
	domains, _, err := envoyconfig.Parse([]byte(text), limit.Bounds{})
	if err != nil {
		t.Fatal(err)
	}
	done := make(chan error, 1)
	store.Replace(domains, keep, func(err error) { done <- err })
	return <-done
}

func TestDomains(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T) {
		first, second := newMember(t, "n1"), newMember(t, "n2")
		first.shared, second.shared = true, true
		first.start(acceptGateways(t), bootstrapAlone).ready()
		second.start(acceptGateways(t), join(first)).ready()
		gateway := openGateway(t, "g", first.addr)
		<-gateway.Registered()

		if err := replaceDomains(t, second.Domains(), "[]", false); err != nil {
			t.Fatal(err)
		}
		err := replaceDomains(t, second.Domains(), "domain: a\n#"+strings.Repeat("x", envoyconfig.MaxBytes), false)
		if _, refused := errors.AsType[*raftfsm.RefusedError](err); !refused {
			t.Fatalf("too large a set: %v", err)
		}
		if err := replaceDomains(t, gateway.Domains(), "domain: a\n", false); err == nil || !strings.Contains(err.Error(), "a gateway cannot make changes") {
			t.Errorf("a change at a gateway: %v", err)
		}

		for _, step := range []struct {
			text string
			keep bool
			want string
		}{
			{"domain: b\n", false, "domain: b\n"},
			{"domain: a\n", true, "domain: a\n---\ndomain: b\n"},
			{"[]", false, "[]\n"},
		} {
			if err := replaceDomains(t, second.Domains(), step.text, step.keep); err != nil {
				t.Fatal(err)
			}
			done := make(chan struct{})
			first.Domains().Latest(func(latest *envoyconfig.Set, err error) {
				defer close(done)
				if err != nil || latest.Text() != step.want || second.Domains().View().Text() != step.want {
					t.Errorf("after %q, the domains are %q (%v), want %q on both members", step.text, latest.Text(), err, step.want)
				}
			})
			<-done
			eventually(t, "the domains at the gateway", func() bool { return gateway.Domains().View().Text() == step.want })
		}
	})
}
