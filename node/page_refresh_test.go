package node

import (
	"strings"
	"testing"
)

// A refresh replaces the explanation, which must not change unless the cluster does.
func TestRefreshKeepsTheExplanation(t *testing.T) {
	n := startQuotaNode(t)
	expectReply(t, n, "RL.CLIENT.SET c1 APIKEY sk-canary", ":")
	const count, keyNote = "60 of 100 left", "It is an API key of the client c1."
	for _, test := range []struct{ path, form, text string }{
		{"/?client=c1&policy=year&confirm=reset", "", count},
		{"/v1/reset?client=c1&policy=year", "-", count}, // it fails, and asks for a confirmation
		{"/?client=c1&policy=year", "", "Reset year…"},
		{"/?client=sk-canary", "", keyNote},
		{"/policies?client=c1", "", "20 of 60 left"},
	} {
		page := visit(t, n, test.path, test.form, test.text)
		fresh := visit(t, n, attribute(t, page, `data-source="([^"]*)"`), "", test.text)
		if got, want := strings.Count(fresh, "button quota"), strings.Count(page, "button quota"); got != want {
			t.Errorf("%s: a refresh offers to reset %d quotas, want %d", test.path, got, want)
		}
	}
}
