package policy

import (
	"bytes"
	"strings"
	"testing"

	"github.com/rlserver/rlserver/limit"
)

func TestOverageInFiles(t *testing.T) {
	for value, want := range map[string]string{"5_000": `"overage": 5000}`, "unlimited": `"overage": "unlimited"}`} {
		file := "policies: [{name: p, limit: 10, window: 1d, algo: fixed-window, overage: " + value + "}]"
		set, _, err := CheckSet(strings.NewReader(file), limit.DefaultBounds())
		if err != nil {
			t.Fatal(err)
		}
		if got := string(set[0].AppendJSON(nil)); !strings.HasSuffix(got, want) {
			t.Errorf("got %s, want %s", got, want)
		}
		var written bytes.Buffer
		if err := WriteYAML(&written, set); err != nil {
			t.Fatal(err)
		}
		if again, _, err := CheckSet(&written, limit.DefaultBounds()); err != nil || again[0].Spec != set[0].Spec {
			t.Errorf("%s changes when it is written: %v", value, err)
		}
	}
}

func TestAnotherSpellingGainsNoOverage(t *testing.T) {
	const shared = " BUCKET b WINDOW 1d ALGO fixed-window"
	v := exactView(t, "all LIMIT 100"+shared, "metered ENDPOINT /chat LIMIT 10 OVERAGE unlimited"+shared)
	req := &Request{Client: []byte("c"), Endpoint: []byte("/CHAT"), LoosePath: true}
	if picks := v.Resolve(req, nil); len(picks) != 1 || picks[0].Rule.Name != "all" {
		t.Errorf("got %+v", picks)
	}
}
