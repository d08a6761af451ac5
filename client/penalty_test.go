package client_test

import (
	"testing"
	"time"

	"github.com/rlserver/rlserver/client"
)

func TestPenaltyAndRelease(t *testing.T) {
	t.Parallel()
	c, ctx := newClient(t, client.Options{Addrs: []string{newServer(t).addr}}), t.Context()
	if _, err := c.SetPolicy(ctx, client.Policy{Name: "p", Limit: client.PerMinute(1), Tier: "free", Penalty: time.Hour}); err != nil {
		t.Fatal(err)
	}
	request := client.Request{Client: "mallory", Tier: "free"}
	if d, err := c.Check(ctx, request); err != nil || !d.Allowed {
		t.Fatalf("the first request: %+v, %v", d, err)
	}
	if d, err := c.Check(ctx, request, client.Peek()); err != nil || d.Allowed || d.Wait > time.Minute {
		t.Errorf("the peek: %+v, %v", d, err)
	}
	if d, err := c.Check(ctx, request); err != nil || d.Wait != time.Hour {
		t.Errorf("the second request: %+v, %v", d, err)
	}
	bucket := client.Bucket{Policy: "p", Request: request}
	if usage, _, err := c.Inspect(ctx, bucket); err != nil || usage.Penalty <= time.Minute {
		t.Errorf("Inspect: %+v, %v", usage, err)
	}
	if n, err := c.ResetClient(ctx, client.Request{Client: "mallory"}); n != 1 || err != nil {
		t.Errorf("ResetClient: %d, %v", n, err)
	}
	if usage, found, err := c.Inspect(ctx, bucket); found || err != nil {
		t.Errorf("after the reset: %+v, %v", usage, err)
	}
}
