package client

import (
	"slices"
	"testing"
	"time"
)

// Servers up to 0.6.0 know only the usual spellings.
func TestTheUsualSpellingIsSent(t *testing.T) {
	limit := Limit{Units: 10, Window: time.Hour, Algorithm: "sliding-window-log"}
	if sent := (&decisionKey{limit: limit}).arguments(callOptions{}); !slices.Contains(sent, "sliding-log") {
		t.Errorf("RL.ALLOW gets %q", sent)
	}
	if sent, err := (&Policy{Limit: limit}).arguments(); !slices.Contains(sent, "sliding-log") {
		t.Errorf("RL.POLICY.SET gets %q, %v", sent, err)
	}
}
