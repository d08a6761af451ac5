package faults_test

import (
	"fmt"
	"path/filepath"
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

// expectStatus checks that /v1/status has all the texts.
func expectStatus(t *testing.T, n *harness.Node, texts ...string) {
	t.Helper()
	_, body := servertest.HTTPGet(t, "http://"+n.AdminAddr+"/v1/status", "", "")
	for _, text := range texts {
		if !strings.Contains(body, text) {
			t.Fatalf("the status on %s lacks %q:\n%s", n.Name, text, body)
		}
	}
}

func expectSoundDisks(t *testing.T, n *harness.Node) {
	t.Helper()
	if _, body := servertest.HTTPGet(t, "http://"+n.AdminAddr+"/v1/status", "", ""); strings.Contains(body, `"topic":"disk"`) {
		t.Fatalf("the status on %s names a disk:\n%s", n.Name, body)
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

const (
	diskNamedWithin     = 15 * time.Second
	idleDiskNamedWithin = 45 * time.Second
)

func TestIdleNodeSparesItsDisk(t *testing.T) {
	withSingleNode(t, func(t *testing.T, n *harness.Node) {
		n.Disk().SetSyncTime(time.Second)
		n.Do(t, "RL.ALLOW key 1000 1d")
		<-time.After(diskNamedWithin)
		n.Disk().SetSyncTime(10 * time.Millisecond)
		<-time.After(diskNamedWithin)
		before := n.Disk().Syncs()
		<-time.After(5 * time.Minute)
		if syncs := n.Disk().Syncs() - before; syncs < 9 || syncs > 10 {
			t.Errorf("%d syncs in five minutes, want two in each", syncs)
		}
	})
}

func TestSingleNodeNamesItsDisk(t *testing.T) {
	for _, c := range []struct {
		sync    string
		each    time.Duration
		idle    bool
		problem string
	}{
		{"1s", harness.Hangs, false, "The counts of the last 1"},
		{"1s", harness.Hangs, true, "No counts are unsaved"},
		{"off", harness.Hangs, false, "has not answered for"},
		{"off", harness.Hangs, true, "has not answered for"},
		{"1h", 300 * time.Millisecond, false, "syncs take 300ms"},
		{"always", 300 * time.Millisecond, false, "syncs take 300ms"},
		{"1s", 300 * time.Millisecond, true, "syncs take 300ms"},
		{"1s", 9 * time.Second, true, "has a slow disk"},
	} {
		t.Run(fmt.Sprintf("sync %s, each %s, idle %t", c.sync, c.each, c.idle), func(t *testing.T) {
			withSingleNode(t, func(t *testing.T, n *harness.Node) {
				<-time.After(10 * time.Second)
				n.Disk().SetSyncTime(c.each)
				within := diskNamedWithin
				if c.idle {
					within = idleDiskNamedWithin
				}
				for begun := time.Now(); time.Since(begun) < within-time.Second; <-time.After(time.Second / 2) {
					if !c.idle {
						n.Do(t, "RL.ALLOW key 1000 1d")
					}
				}
				expectStatus(t, n, `"topic":"disk"`, c.problem)
				n.Do(t, "INFO")
				servertest.HTTPGet(t, "http://"+n.AdminAddr+"/metrics", "", "")

				n.Disk().SetSyncTime(0)
				<-time.After(diskNamedWithin)
				expectSoundDisks(t, n)
			}, "--sync", c.sync)
		})
	}
}

func TestOneLongSyncRaisesNothing(t *testing.T) {
	withSingleNode(t, func(t *testing.T, n *harness.Node) {
		watch := func(seconds int, command string) {
			for range 2 * seconds {
				n.Do(t, command)
				<-time.After(time.Second / 2)
				expectSoundDisks(t, n)
			}
		}
		for _, command := range []string{"RL.ALLOW key 1000 1d", "PING"} {
			n.Disk().SetSyncTime(harness.Hangs)
			watch(8, command)
			n.Disk().SetSyncTime(0)
			watch(4, command)
		}

		n.Disk().SetSnapshotSyncTime(time.Second / 2)
		saver, saved := harness.Dial(t, n.Addr, nil), make(chan error, 1)
		go func() {
			_, err := saver.Try("RL.SAVE")
			saved <- err
		}()
		watch(8, "RL.ALLOW key 1000 1d")
		if made := harness.Run(t, "backup", "--url", "http://"+n.AdminAddr, filepath.Join(t.TempDir(), "backup")); made.Exit != 0 {
			t.Fatalf("%+v", made)
		}
		watch(12, "RL.ALLOW key 1000 1d")
		if err := <-saved; err != nil {
			t.Error(err)
		}
	})
}

// No policy changes, so the Raft log does not notice the disk.
func TestHangingDiskOfAFollowerIsNamed(t *testing.T) {
	withSlowCluster(t, func(t *testing.T, s *slowCluster) {
		s.sick.Disk().SetSyncTime(harness.Hangs)
		<-time.After(idleDiskNamedWithin)
		for _, n := range s.Nodes {
			expectStatus(t, n, s.sick.Name+" has a disk that has not answered", `"needs_attention":true`)
		}
		s.expectLimitsHold(s.Nodes...)
		s.sick.Disk().SetSyncTime(0)
		<-time.After(3 * time.Second)
		expectSoundDisks(t, s.first)
	})
}

func TestLeaderWithASlowDiskHandsOver(t *testing.T) {
	for command, within := range map[string]time.Duration{
		"PING": idleDiskNamedWithin,
		"RL.POLICY.SET other TIER other LIMIT 1 WINDOW 1s": diskNamedWithin,
	} {
		t.Run(command, func(t *testing.T) {
			withSlowCluster(t, func(t *testing.T, s *slowCluster) {
				s.first.Disk().SetSyncTime(2 * time.Second)
				for begun := time.Now(); time.Since(begun) < within; <-time.After(time.Second / 2) {
					_, _ = s.other.Try(command) // a change gets no answer in time from the first leader
				}
				expectStatus(t, s.other, s.first.Name+" has a slow disk")
				for i := range 20 {
					s.other.Do(t, fmt.Sprint("RL.CLIENT.SET c", i, " TIER gold"))
					if leader := s.other.Status(t)["leader"]; leader == s.first.Name {
						t.Fatalf("%s leads", leader)
					}
					<-time.After(time.Second)
				}
				s.expectLimitsHold(s.Nodes...)
			})
		})
	}
}

func TestAdvisedMultiplierElectsALeader(t *testing.T) {
	const each, advised = 1200 * time.Millisecond, "3"
	t.Run("advice", func(t *testing.T) {
		withSlowCluster(t, func(t *testing.T, s *slowCluster) {
			s.sick.Disk().SetSyncTime(each)
			<-time.After(idleDiskNamedWithin)
			expectStatus(t, s.first, "--raft-multiplier "+advised)
		})
	})
	t.Run("election", func(t *testing.T) {
		withSlowCluster(t, func(_ *testing.T, s *slowCluster) {
			s.sick.Disk().SetSyncTime(each)
			s.expectTakeover(3 * time.Minute)
		}, "--raft-multiplier", advised)
	})
}
