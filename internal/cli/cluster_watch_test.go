package cli

import (
	"context"
	"strings"
	"testing"
	"testing/synctest"
)

// The progress bar is redrawn until no slot has to move.
func TestWatchMoves(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		left := []string{"100", "400", "200", "0"}
		var out strings.Builder
		err := watchMoves(t.Context(), func(context.Context) (map[string]string, error) {
			now := map[string]string{"slots_to_move": left[0], "rebalance": "on", "slots_owned": "4096", "leader": "n1"}
			if left[0] == "200" {
				now["leader"] = ""
			}
			left = left[1:]
			return now, nil
		}, &out)
		want := "\r[" + bar(0, 1) + "] 0 of 100 slots moved" +
			"\r[" + bar(0, 1) + "] 0 of 400 slots moved" +
			"\r[####################....................] 200 of 400 slots moved\nno leader is known: slots will move after the next election\n" +
			"\r[########################################] 400 of 400 slots moved" +
			"\nrebalance is on, this node has 4096 slots\n"
		if err != nil || out.String() != want {
			t.Errorf("%q, %v", out.String(), err)
		}
	})
}
