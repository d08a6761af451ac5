package cli

import (
	"encoding/json"
	"os"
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
