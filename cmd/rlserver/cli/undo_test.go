package cli

import (
	"encoding/json"
	"io"
	"strings"
	"testing"
)

func TestUndoAsksOnATerminal(t *testing.T) {
	o := newOperator(t, "closed LIMIT 0")
	for _, answer := range []string{"n\n", "y\n"} {
		terminal := Process{Stdin: strings.NewReader(answer), isTerminal: onTerminal}
		got, agreed := runIn(t.Context(), terminal, "undo", "1", "--json", "--url", o.url), answer == "y\n"
		asked := strings.Contains(got.stderr, "- policy closed  LIMIT 0\nUndo it?")
		if !asked || (got.code == 0) != agreed || json.Valid([]byte(got.stdout)) != agreed {
			t.Errorf("%q: %+v", answer, got)
		}
		o.expectDecision(agreed, "RL.CHECK", "acme")
	}
}

// slowAnswer is a user who says yes after something else has happened.
type slowAnswer struct{ meanwhile func() }

func (a slowAnswer) Read(p []byte) (int, error) {
	a.meanwhile()
	return copy(p, "y\n"), io.EOF
}

func TestUndoMakesOnlyThePlanThatWasConfirmed(t *testing.T) {
	o := newOperator(t, "closed LIMIT 0")
	answer := slowAnswer{func() { o.do("RL.POLICY.SET", "closed", "LIMIT", "0", "CLIENT", "acme") }}
	runIn(t.Context(), Process{Stdin: answer, isTerminal: onTerminal}, "undo", "1", "--force", "--url", o.url).
		has(t, 1, "no longer the one that was shown")
	o.expectDecision(false, "RL.CHECK", "acme")
}

func TestForgetAsksOnATerminal(t *testing.T) {
	o := newOperator(t, "closed LIMIT 0")
	for _, answer := range []string{"n\n", "y\n"} {
		terminal := Process{Stdin: strings.NewReader(answer), isTerminal: onTerminal}
		got, agreed := runIn(t.Context(), terminal, "history", "forget", "1", "--url", o.url), answer == "y\n"
		asked := strings.Contains(got.stderr, "+ policy closed  LIMIT 0\nRemove the values of change 1")
		left := runIn(t.Context(), Process{}, "history", "--url", o.url).stdout
		if !asked || (got.code == 0) != agreed || strings.Contains(left, "closed") == agreed {
			t.Errorf("%q: %+v leaves %s", answer, got, left)
		}
	}
}
