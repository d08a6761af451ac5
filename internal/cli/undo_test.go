package cli

import (
	"encoding/json"
	"strings"
	"testing"
)

func TestUndoAsksOnATerminal(t *testing.T) {
	o := newOperator(t, "closed LIMIT 0")
	for _, answer := range []string{"n\n", "y\n"} {
		terminal := Process{Stdin: strings.NewReader(answer), Interactive: true}
		got, agreed := runIn(t.Context(), terminal, "undo", "1", "--json", "--url", o.url), answer == "y\n"
		asked := strings.Contains(got.stderr, "- policy closed  LIMIT 0\nUndo it?")
		if !asked || (got.code == 0) != agreed || json.Valid([]byte(got.stdout)) != agreed {
			t.Errorf("%q: %+v", answer, got)
		}
		o.expectDecision(agreed, "RL.CHECK", "acme")
	}
}
