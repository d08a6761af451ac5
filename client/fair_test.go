package client_test

import (
	"testing"

	"github.com/rlserver/rlserver/client"
)

func TestBusyDenialServesNoOtherClient(t *testing.T) {
	t.Parallel()
	_, c := withPolicies(t, nil, client.Policy{Name: "backend", Per: "-", Fair: "client", Limit: yearly(10)})
	if p, _, err := c.Policy(t.Context(), "backend"); p.Fair != "client" {
		t.Errorf("the policy is %+v, %v", p, err)
	}
	check := func(name string, cost int64) client.Decision {
		d, err := c.Check(t.Context(), client.Request{Client: name}, client.Cost(cost), client.WithAlgorithm())
		if err != nil {
			t.Fatal(err)
		}
		return d
	}
	check("noisy", 7)
	eventually(t, "a cached denial", func() bool { return check("noisy", 1).Source == client.Remembered })
	if d := check("noisy", 1); d.Allowed || !d.Busy {
		t.Errorf("the noisy client got %+v", d)
	}
	if d := check("quiet", 1); !d.Allowed || d.Busy {
		t.Errorf("the quiet client got %+v", d)
	}
	if d := check("large", 11); d.Wait != client.Never || d.Busy {
		t.Errorf("a cost above the burst got %+v", d)
	}
}
