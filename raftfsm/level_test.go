package raftfsm

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"os"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/rlserver/rlserver/internal/testing/servertest"
	"github.com/rlserver/rlserver/policy"
)

func registerAt(level uint64) Register {
	return Register{Member{ID: nodeID(1), Name: "other", Level: level, Lease: 1}}
}

// bootstrapWithOldMember is bootstrap with stored Raft logs, in which a stopped member has registered with a level.
func (w *network) bootstrapWithOldMember(count int, level uint64) []*testNode {
	t := w.t
	t.Helper()
	all := w.found(count)
	for i, n := range all {
		n.kill()
		bolt, err := openStore(n.dir)
		must(t, err)
		entry := &raft.Log{Index: 2, Term: 1, Data: Encode(requestID(1000), registerAt(level))}
		must(t, errors.Join(newStore(bolt, time.Now, func(error) {}).StoreLog(entry), bolt.Close()))
		all[i] = w.start(n.dir, n.name)
	}
	for _, n := range all {
		for _, other := range all {
			n.Heard(other.ID(), other.addr)
		}
	}
	w.register(all...)
	return all
}

// levelCommands returns one command of each type that can need the given level. The first is
// UseLevel.
func levelCommands(t *testing.T, level uint64) []Command {
	t.Helper()
	plain := rule(t, "a", `"limit": 1, "window": "1s", "tier": "a"`)
	streams := rule(t, "streams", `"limit": 1, "window": "1s", "algo": "concurrency"`)
	return append([]Command{UseLevel{level}}, map[uint64][]Command{
		reservationLevel: {PolicySet{Rule: streams}, PolicyReplace{Rules: []*policy.Rule{plain, streams}}},
		domainLevel:      {DomainReplace{Domains: domains(t, "domain: a\n")}},
		gapLevel:         {golden(t)["copies-returned-1"], golden(t)["set-zone-1"]},
		prefetchLevel: {
			keysDomain(t), byAda(keysDomain(t)),
			PolicySet{Rule: rule(t, "p", `"limit": 100, "window": "1s", "prefetch": true`)},
			PolicySet{Rule: rule(t, "p", `"limit": 100, "window": "1d", "algo": "fixed-window", "overage": "unlimited"`)},
			PolicySet{Rule: rule(t, "p", `"price": 0`)},
		},
		fairLevel: {PolicySet{Rule: rule(t, "p", `"limit": 100, "window": "1s", "per": [], "fair": ["client"]`)}},
		shadowBucketLevel: {
			PolicySet{Rule: rule(t, "p", `"limit": 1, "window": "1d", "mode": "shadow", "bucket": "b"`)},
			ChangeList([]policy.Change{{Name: "p", New: rule(t, "p", `"limit": 1, "window": "1d", "mode": "shadow", "bucket": "b"`)}}),
		},
		quotaLevel: {PolicySet{Rule: rule(t, "p", `"limit": 0, "window": "1d", "algo": "fixed-window", "overage": 5`)}},
		callerLevel: {
			PolicySet{Rule: rule(t, "p", `"exempt": true`)},
			PolicySet{Rule: rule(t, "p", `"limit": 0, "attr": {"address": ["10.0.0.0/8", "::1"]}`)},
			PolicySet{Rule: rule(t, "p", `"limit": 1, "window": "1s", "prefix6": 48`)},
			PolicyReplace{Rules: []*policy.Rule{plain, rule(t, "p", `"limit": 1, "window": "1s", "endpoint": "/login*"`)}},
			golden(t)["policy-set-1-bucket"], golden(t)["records-change-1"], golden(t)["grant-set-1"],
		},
	}[level]...)
}

func keysDomain(t *testing.T) DomainReplace {
	t.Helper()
	return DomainReplace{Domains: domains(t, "domain: a\npolicies: true\ndescriptor_keys: {path: p}\n")}
}

func TestOldGatewayGetsNoUndoThatItCannotRead(t *testing.T) {
	m := newMachine(t)
	m.must(byAda(keysDomain(t)))
	m.must(byAda(DomainReplace{Domains: domains(t, "domain: a\n")}))
	index := m.View().Index
	reverse, _ := m.reverse(2)
	m.must(byAda(reverse))
	if _, err := m.sendUpdates(bufio.NewWriter(io.Discard), index, gapLevel); err == nil || !strings.Contains(err.Error(), "descriptor_keys") {
		t.Errorf("got %v, want the gateway to be refused", err)
	}
}

// Release 0.6.0 has applied such entries beside older members, so a replay of its log must apply them too.
func TestEntryWithAPartOfThePathStaysApplied(t *testing.T) {
	m := newMachine(t)
	m.must(registerAt(prefetchLevel))
	set := PolicySet{Rule: rule(t, "p", `"limit": 1, "window": "1s", "endpoint": "/a/*", "per": ["path.1"]`)}
	m.must(set)
	if used := m.View().UsedLevel(); used > firstLevel {
		t.Errorf("the entry has used the level %d", used)
	}
}

// forEachLevel runs test for each feature level above that of the first release.
func forEachLevel(t *testing.T, test func(t *testing.T, level uint64)) {
	t.Helper()
	for level := uint64(firstLevel + 1); level <= BuildLevel; level++ {
		t.Run(strconv.FormatUint(level, 10), func(t *testing.T) {
			t.Parallel()
			test(t, level)
		})
	}
}

func TestOldMembersAndNewFeaturesExcludeEachOther(t *testing.T) {
	forEachLevel(t, func(t *testing.T, level uint64) {
		t.Helper()
		for _, c := range levelCommands(t, level) {
			m := newMachine(t)
			m.must(registerAt(level - 1))
			r := m.do(c)
			if v := m.View(); !strings.Contains(r.Reason, "node other is too old") || v.Policies.Len() != 0 || versions(v) != "" || v.UsedLevel() >= level {
				t.Errorf("%T with an old member: %+v", c, r)
			}
			for _, registered := range []uint64{level, level - 1, level} {
				m.must(registerAt(registered))
			}
			m.must(c)
			m = restored(t, m.bytes(), m.index)
			m.must(registerAt(level))
			if r := m.do(registerAt(level - 1)); r.Refusal == notRefused {
				t.Errorf("an old node registered after %T", c)
			}
		}
	})
}

// The leader appends no Raft log entry that a member of an old release cannot decode, because that
// member would halt. This holds even if the proposing node does not know the member, or the member
// registers at the same time.
func TestLeaderProtectsOldMembers(t *testing.T) { forEachLevel(t, testLeaderProtectsOldMembers) }

func testLeaderProtectsOldMembers(t *testing.T, level uint64) {
	t.Helper()
	servertest.Simulate(t, func(t *testing.T) {
		n := newNetwork(t).bootstrapWithOldMember(1, firstLevel)[0]
		serve := func(id uint64, c Command) bool {
			r, err := n.apply(t.Context(), Encode(requestID(id), c))
			return err == nil && r.Refusal == notRefused
		}
		checkLog := func() {
			t.Helper()
			entries, _ := n.fsm.entriesAfter(n.Epoch())
			for _, e := range entries {
				if e.level >= level {
					t.Fatalf("entry %d has level %d", e.index, e.level)
				}
			}
		}
		serve(1, registerAt(level-1))
		for _, c := range levelCommands(t, level) {
			serve(2, c)
			checkLog()
		}
		for id := uint64(3); id < 60; id += 3 {
			serve(id, registerAt(level))
			var used bool
			var wg sync.WaitGroup
			wg.Go(func() { used = serve(id+1, UseLevel{level}) })
			registered := serve(id+2, registerAt(level-1))
			if wg.Wait(); used == registered {
				t.Fatalf("used: %t, registered: %t; want exactly one", used, registered)
			}
			if used {
				return
			}
			checkLog()
		}
	})
}

// A change that an old member blocks names the cure, and works on every node right after it.
func TestOldMemberBlocksUntilItReturnsOrIsRemoved(t *testing.T) {
	var scopes PolicyReplace
	for i := range policy.MaxScopes + 1 {
		name := fmt.Sprintf("s%02d", i)
		scopes.Rules = append(scopes.Rules, rule(t, name, fmt.Sprintf(`"limit": 0, "scope": %q`, name)))
	}
	for _, test := range []struct {
		level   uint64
		blocked Command
		cure    Command
	}{
		{firstLevel, PolicyDelete{Name: "p"}, nodeRemove{nodeID(1)}},
		{callerLevel, scopes, registerAt(BuildLevel)},
		{gapLevel, Forget{1}, registerAt(BuildLevel)},
		{prefetchLevel, scopes, nodeRemove{nodeID(1)}},
		{slowLevel, levelCommands(t, fairLevel)[1], nodeRemove{nodeID(1)}},
	} {
		servertest.Simulate(t, func(t *testing.T) {
			leader, others := awaitLeader(t, newNetwork(t).bootstrapWithOldMember(3, test.level))
			n := others[0]
			_, err := n.ProposeAs(t.Context(), ada(), test.blocked)
			if _, refused := errors.AsType[*RefusedError](err); !refused || !strings.Contains(err.Error(), "RL.NODE.REMOVE other") {
				t.Errorf("level %d: got %v, want a refusal that names the cure", test.level, err)
			}
			if used := n.View().UsedLevel(); max(used, firstLevel) != test.level {
				t.Errorf("the cluster uses level %d beside a member of level %d", used, test.level)
			}
			_, err = leader.commitOwn(t.Context(), test.cure)
			must(t, err)
			if _, err := n.ProposeAs(t.Context(), ada(), test.blocked); err != nil || n.View().UsedLevel() != MinLevel {
				t.Errorf("level %d, after %T: %v, at level %d", test.level, test.cure, err, n.View().UsedLevel())
			}
		})
	}
}

func TestIdleClusterReachesMinLevelOnce(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T) {
		leader, _ := awaitLeader(t, newNetwork(t).bootstrapWithOldMember(3, slowLevel))
		cured, err := leader.commitOwn(t.Context(), registerAt(MinLevel))
		must(t, err)
		<-time.After(10 * time.Second)
		entries, _ := leader.fsm.entriesAfter(cured.Index)
		if len(entries) != 1 || leader.View().UsedLevel() != MinLevel {
			t.Errorf("%d entries have led to level %d", len(entries), leader.View().UsedLevel())
		}
	})
}

// A gateway gets the state in place of an entry above its level, and is refused while it cannot read a policy.
func TestOldGateway(t *testing.T) {
	const level = fairLevel - 1
	m, f := newMachine(t), NewFollower(nodeID(9))
	follow := func(c Command) {
		t.Helper()
		m.do(c)
		syncAtLevel(t, m, f, level)
		if v := f.View(); v.UsedLevel() > level || v.Size() != 0 {
			t.Fatalf("after %T, the gateway has level %d and %d members", c, v.UsedLevel(), v.Size())
		}
	}
	follow(found{nodeID(255)})
	follow(UseLevel{fairLevel})
	follow(registerAt(level)) // refused, because the node's feature level is too low
	m.must(levelCommands(t, fairLevel)[1])
	for _, index := range []uint64{0, f.View().Index} {
		var refused *RefusedError
		if _, err := m.sendUpdates(bufio.NewWriter(io.Discard), index, level); !errors.As(err, &refused) {
			t.Errorf("updates after index %d with an unreadable policy: %v", index, err)
		}
	}
	follow(PolicyDelete{Name: "p"})
}

// The node-id file names MinLevel once the node has registered, even if the cluster cannot use that yet. The domains
// and the line survive Recover, and a line with a level that this build lacks stops it.
func TestLevelNote(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T) {
		w := newNetwork(t)
		n := w.bootstrapWithOldMember(1, domainLevel)[0]
		note := func(level uint64) string {
			return fmt.Sprintf("%s\nthis directory needs feature level %d: upgrade this node\n", n.ID(), level)
		}
		check := func(want string) {
			t.Helper()
			if text, err := os.ReadFile(nodeIDPath(n.dir)); err != nil || string(text) != want {
				t.Fatalf("node-id holds %q (%v), want %q", text, err, want)
			}
		}
		check(note(MinLevel))
		_, err := n.Propose(t.Context(), levelCommands(t, domainLevel)[1])
		must(t, err)
		want := versions(n.View())
		n.kill()
		_, err = recoverDir(n.dir)
		must(t, err)
		n = w.start(n.dir, n.name)
		if got := versions(n.View()); got != want || got == "" {
			t.Errorf("after Recover, the domains are %q, want %q", got, want)
		}
		n.kill()
		check(note(MinLevel))

		must(t, os.WriteFile(nodeIDPath(n.dir), []byte(note(BuildLevel+1)), 0o600))
		_, openErr := Open(testConfig(n.dir, n.name, n.fatal))
		_, recoverErr := recoverDir(n.dir)
		for _, err := range []error{openErr, recoverErr} {
			if err == nil || !strings.Contains(err.Error(), "upgrade this node") {
				t.Errorf("a directory of a later release: %v", err)
			}
		}
	})
}

func TestUseLevelOfLaterRelease(t *testing.T) {
	if _, _, err := Decode(Encode(requestID(1), UseLevel{BuildLevel + 1})); err == nil || !strings.Contains(err.Error(), "upgrade this node") {
		t.Errorf("got %v, want a request to upgrade", err)
	}
}
