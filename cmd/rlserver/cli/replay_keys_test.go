package cli

import (
	"encoding/json"
	"os"
	"slices"
	"strings"
	"testing"
)

func TestReplayReadsKeysAsForwardAuth(t *testing.T) {
	enterReplayFolder(t)
	if err := os.WriteFile("two.csv", []byte("client,api_key\nacme,secret-1\nbob,secret-2\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	var log string
	for _, value := range []string{"secret-1", "Token secret-1", "Bearer secret-1 x", "Bearer secret-1 secret-2"} {
		log += replayedLine(`,"key":"` + value + `"`)
	}
	type counts struct{ Denied, Refused int }
	for flags, want := range map[string]counts{"": {Denied: 3}, "--clients two.csv": {Denied: 2, Refused: 1}} {
		stdout, stderr, _ := replayWith(t, "--json --policies limits.yaml --field api_key=key - "+flags, log)
		var got counts
		if err := json.Unmarshal([]byte(stdout), &got); err != nil || got != want {
			t.Errorf("%q: got %+v, want %+v: %v %s", flags, got, want, err, stderr)
		}
	}
}

func TestReplayOfKeysPricesAndOverage(t *testing.T) {
	enterReplayFolder(t)
	const plans = `policies:
  - {name: key, scope: keys, per: api_key, limit: 2, window: 1h}
  - {name: login, price: 5, endpoint: /login}
  - {name: quota, cost: price, limit: 10, overage: 5, window: 1mo, algo: fixed-window}
`
	if err := os.WriteFile("plans.yaml", []byte(plans), 0o600); err != nil {
		t.Fatal(err)
	}
	var log string
	for _, value := range []string{"secret-1", "Token secret-1", "Bearer secret-1", "secret-2", "secret-2", "invented"} {
		log += replayedLine(`,"key":"` + value + `"`)
	}
	type counts struct {
		Name, Kind       string
		Requests, Denied int
		CannotReplay     string `json:"cannot_replay"`
	}
	stdout, stderr, _ := replayWith(t, "--json --policies plans.yaml --clients clients.csv --field api_key=key -", log)
	var got struct{ Policies []counts }
	want := []counts{{"key", "limit", 5, 1, ""}, {"login", "price", 6, 0, ""}, {"quota", "limit", 6, 1, ""}}
	if err := json.Unmarshal([]byte(stdout), &got); err != nil || !slices.Equal(got.Policies, want) {
		t.Errorf("got %+v, want %+v: %v %s", got.Policies, want, err, stderr)
	}
	if stdout, _, _ := replayWith(t, "--policies plans.yaml --field api_key=key -", log); !strings.Contains(stdout, "--clients") {
		t.Errorf("without records, nothing says why no key is limited:\n%s", stdout)
	}
}
