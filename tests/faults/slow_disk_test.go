package faults_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/rlserver/rlserver/internal/testing/servertest"
	"github.com/rlserver/rlserver/state"
	"github.com/rlserver/rlserver/tests/harness"
)

// withSingleNode runs a test of a standalone node in simulated time.
func withSingleNode(t *testing.T, test func(*testing.T, *harness.Node), flags ...string) {
	t.Helper()
	t.Parallel()
	servertest.Simulate(t, func(t *testing.T) {
		n := &harness.Node{Name: "single", Dir: t.TempDir()}
		n.Start(t, flags...).ExpectReady(t)
		test(t, n)
	})
}

// expectStatus checks that /v1/status has all the texts. Without any, nothing may need attention.
func expectStatus(t *testing.T, n *harness.Node, texts ...string) {
	t.Helper()
	if len(texts) == 0 {
		texts = []string{`"needs_attention":false`}
	}
	_, body := servertest.HTTPGet(t, "http://"+n.AdminAddr+"/v1/status", "", "")
	for _, text := range texts {
		if !strings.Contains(body, text) {
			t.Fatalf("the status on %s lacks %q:\n%s", n.Name, text, body)
		}
	}
}

func TestFullDiskShowsItsCurrentSpace(t *testing.T) {
	withSingleNode(t, func(t *testing.T, n *harness.Node) {
		for _, free := range []int64{5000, 7000, 3000} {
			n.Disk().SetFree(free)
			<-time.After(3 * time.Second)
			figure := fmt.Sprint(free, " bytes are free")
			expectStatus(t, n, figure)
			if info := n.Do(t, "INFO persistence"); !strings.Contains(info, figure) {
				t.Errorf("INFO lacks %q:\n%s", figure, info)
			}
		}
	})
}

// expectTakeover kills the leader, and waits until the other nodes have its slots.
func (s *slowCluster) expectTakeover(bound time.Duration) {
	s.t.Helper()
	s.first.Kill(s.t)
	for begun := time.Now(); s.other.SlotsOwned(s.t)+s.sick.SlotsOwned(s.t) != state.Slots; <-time.After(time.Second / 4) {
		if time.Since(begun) > bound {
			s.t.Fatalf("no takeover within %s: %v", bound, s.other.Status(s.t))
		}
	}
}

func TestElectionWithASlowFollower(t *testing.T) {
	for _, each := range []time.Duration{200 * time.Millisecond, 400 * time.Millisecond} {
		t.Run(each.String(), func(t *testing.T) {
			withSlowCluster(t, func(_ *testing.T, s *slowCluster) {
				s.sick.Disk().SetSyncTime(each)
				s.expectTakeover(time.Minute)
			})
		})
	}
}
