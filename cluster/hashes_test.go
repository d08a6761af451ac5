package cluster

import (
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/rlserver/rlserver/internal/testing/servertest"
)

func TestJudgeHashes(t *testing.T) {
	// Each word has one member's hashes of the indexes 0, 1 and so on, with - for none. The first member judges.
	for _, c := range []struct {
		name, hashes, voters, others string
		outvoted                     bool
	}{
		{"all agree", "xy xy xy", "abc", "", false},
		{"it differs", "xz xy xy", "abc", "bc", true},
		{"another one differs", "xy xz xy", "abc", "", false},
		{"it is behind", "x-- -yz -yz", "abc", "", false},
		{"the others are old", "x - -", "abc", "", false},
		{"the third has yet to hash that index", "xz xy x-", "abc", "", false},
		{"the third is old or down", "x y -", "abc", "b", false},
		{"the others agree at no index", "xx y- -y", "abc", "bc", false},
		{"two members", "x y", "ab", "b", false},
		{"three hashes", "x y z", "abc", "bc", false},
		{"most members, but not most voters", "x x y y y", "abc", "cde", false},
		{"most voters, but not most members", "x y y x -", "abc", "bc", false},
	} {
		all := comparison{voters: strings.Split(c.voters, ""), hashes: map[string][]stateHash{}}
		for i, word := range strings.Fields(c.hashes) {
			all.members++
			for index, hash := range word {
				if id := string(rune('a' + i)); hash != '-' {
					all.hashes[id] = append(all.hashes[id], stateHash{uint64(index), uint64(hash)})
				}
			}
		}
		others, outvoted := all.judge("a")
		slices.Sort(others)
		if strings.Join(others, "") != c.others || outvoted != c.outvoted {
			t.Errorf("%s: differs from %q, outvoted: %t", c.name, others, outvoted)
		}
	}
}

func TestDamagedLeaderStepsAside(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T) {
		all := startThree(t)
		bad, good := waitLeader(t, all)
		<-time.After(3 * hashEvery)
		wrong := slices.Clone(bad.hashes.ownHashes())
		for i := range wrong {
			wrong[i].Hash++
		}
		bad.hashes.own.Store(&wrong)
		eventually(t, "the others to declare it down", func() bool {
			m, _ := good[0].raft.View().Member(bad.ID())
			return m.Epoch == 0
		})
		<-time.After(5 * time.Second)
		if m, _ := good[0].raft.View().Member(bad.ID()); m.Epoch != 0 || bad.MayAnswer() || bad.raft.Leading() {
			t.Error("it has registered again, has a lease, or leads")
		}
		for _, err := range []error{bad.Fit(), bad.set("p", 1)} {
			if err == nil || !strings.Contains(err.Error(), "has a damaged copy of the cluster state") {
				t.Errorf("the damaged node: %v", err)
			}
		}
		if err := errors.Join(good[0].Fit(), good[1].Fit(), good[0].set("p", 1)); err != nil {
			t.Error(err)
		}
	})
}
