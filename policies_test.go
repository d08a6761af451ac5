package rlserver

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/rlserver/rlserver/policy"
)

func TestBlocksOfAnEmbeddedServer(t *testing.T) {
	s, ctx := startServer(t, Options{}), t.Context()
	for _, p := range []policy.Policy{{Name: "forgotten"}, {Name: "past", Block: true, Expires: 1}} {
		if _, err := s.SetPolicy(ctx, p); !errors.Is(err, ErrInvalid) {
			t.Errorf("%s: %v", p.Name, err)
		}
	}
	_, err := s.SetPolicy(ctx, policy.Policy{Name: "block", Client: "trudy", Block: true, ExpiresIn: int64(time.Hour)})
	noError(t, err)
	noError(t, s.ApplyPolicies(ctx, strings.NewReader("policies: [{name: ban, limit: 0, client: mallory}]")))
	if all := s.Policies(); len(all) != 2 || all[1].Expires == 0 || all[1].ExpiresIn != 0 {
		t.Errorf("the policies are %+v", all)
	}
	if d, err := s.Check(ctx, Request{Client: "mallory"}); err != nil || d.Allowed || d.Wait != Never || d.Reset != Never {
		t.Errorf("mallory: %+v, %v", d, err)
	}
	if d, err := s.Check(ctx, Request{Client: "trudy"}); err != nil || d.Allowed || d.Wait.Round(time.Hour) != time.Hour {
		t.Errorf("trudy: %+v, %v", d, err)
	}
}
