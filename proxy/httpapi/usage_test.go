package httpapi

import (
	"strings"
	"testing"

	"github.com/rlserver/rlserver/limit"
	"github.com/rlserver/rlserver/policy"
)

func TestPreviousWindow(t *testing.T) {
	s := newTestServer(t)
	const file = "policies: [{name: day, limit: 9, window: 1d, algo: fixed-window, overage: 5}]"
	rules, _, err := policy.CheckSet(strings.NewReader(file), limit.DefaultBounds())
	if err != nil {
		t.Fatal(err)
	}
	s.view = new(policy.View).Set(rules[0])
	bucket, err := s.cfg.Engine.Bucket(rules[0], &policy.Request{Client: []byte("a")})
	if err == nil {
		const yesterday = 1e18 - policy.QuotaWindow
		_, err = s.store.DecideAll([]policy.Ask{bucket}, limit.Request{Cost: 11}, yesterday, make([]limit.Decision, 1))
	}
	if err != nil {
		t.Fatal(err)
	}
	for body, want := range map[string]string{
		`{"client":"a"}`:                 `"granted":0,"start_ms":999993600000,"end_ms":1000080000000,"over":0,"overage":5}]}`,
		`{"client":"b","previous":true}`: `"overage":5,"previous":null}]}`,
		`{"client":"a","previous":true}`: `"previous":{"limit":9,"used":11,"start_ms":999907200000,"end_ms":999993600000,"over":2,"overage":5}}]}`,
		`{"client":"a","all":true}`:      `"policy":"day"`,
	} {
		if got := summary(s.do(newRequest("POST", "/v1/usage", body))); !strings.Contains(got, want) {
			t.Errorf("%s: got %s, want %s", body, got, want)
		}
	}
}

func TestUsageHasThePrice(t *testing.T) {
	s := newTestServer(t)
	const file = "policies: [{name: day, limit: 9, window: 1d, cost: price}, {name: embed, endpoint: /embed, price: 5}]"
	rules, _, err := policy.CheckSet(strings.NewReader(file), limit.DefaultBounds())
	if err != nil {
		t.Fatal(err)
	}
	s.view = new(policy.View).Set(rules[0]).Set(rules[1])
	for body, want := range map[string]string{
		`{"client":"a","endpoint":"/embed"}`:            `"granted":0,"price":5}]}`,
		`{"client":"a","endpoint":"/other"}`:            `"granted":0}]}`,
		`{"client":"a","endpoint":"/embed","all":true}`: `"granted":0}]}`,
	} {
		if got := summary(s.do(newRequest("POST", "/v1/usage", body))); !strings.Contains(got, want) {
			t.Errorf("%s: got %s, want %s", body, got, want)
		}
	}
}
