package rlserver

import (
	"errors"
	"fmt"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/rlserver/rlserver/internal/testing/servertest"
	"github.com/rlserver/rlserver/limit"
	"github.com/rlserver/rlserver/policy"
)

// A follower learns of a change some time after the leader has confirmed it.
func TestGrantOnAFollowerSeesTheLatestChanges(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T) {
		leader := startMember(t, "a", "--bootstrap-expect=1")
		follower := startServer(t, Options{Dir: t.TempDir(), Addr: anyPort, Flags: memberFlags(t, "b", "--join="+leader.BusAddr())})
		entrances := map[string]func(name string) time.Time{
			"embedded": func(name string) time.Time {
				_, end, err := follower.Grant(t.Context(), name, name, 50)
				noError(t, err)
				return end
			},
			"resp": func(name string) time.Time {
				reply := askRESP(t, follower.Addr(), fmt.Sprintf("RL.GRANT %s 50 POLICY %[1]s", name))
				ms, err := strconv.ParseInt(strings.TrimPrefix(reply, "0 "), 10, 64)
				noError(t, err)
				return time.UnixMilli(ms)
			},
		}
		for entrance, grant := range entrances {
			for round := range 5 {
				name := fmt.Sprint(entrance, round)
				_, err := leader.SetPolicy(t.Context(), policy.Policy{Name: name, Limit: 100, Months: 1, Algorithm: limit.FixedWindow})
				noError(t, err)
				_, err = leader.SetRecord(t.Context(), policy.RecordChange{Name: name, Anchor: new("2026-01-15")})
				noError(t, err)
				if end := grant(name).UTC(); end.Day() != 15 {
					t.Errorf("the grant of %s ends at %s, want the 15th", name, end)
				}
			}
		}
		if _, _, err := follower.Grant(t.Context(), "c", "unknown", 1); !errors.Is(err, ErrInvalid) {
			t.Errorf("a grant in an unknown policy: got %v, want ErrInvalid", err)
		}
	})
}
