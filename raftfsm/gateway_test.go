package raftfsm

import (
	"bufio"
	"bytes"
	"errors"
	"io"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/hashicorp/raft"
)

// syncFollower brings the gateway state f up to date with m, and returns the number of bytes sent.
func syncFollower(t *testing.T, m *machine, f *Follower) int {
	t.Helper()
	return syncAtLevel(t, m, f, BuildLevel)
}

func syncAtLevel(t *testing.T, m *machine, f *Follower, level uint64) int {
	t.Helper()
	var line bytes.Buffer
	w := bufio.NewWriter(&line)
	upTo, err := m.sendUpdates(w, f.View().Index, level)
	if err := errors.Join(err, TellNews(w, []byte("news")), w.Flush()); err != nil {
		t.Fatal(err)
	}
	sent := line.Len()
	r := bufio.NewReader(&line)
	for {
		payload, err := f.Hear(r)
		if err != nil {
			t.Fatal(err)
		}
		if string(payload) == "news" {
			break
		}
	}
	if f.View().Index != upTo || upTo != m.View().Index {
		t.Fatalf("the follower is at %d, was sent entries up to %d of %d", f.View().Index, upTo, m.View().Index)
	}
	return sent
}

func stateBytes(t *testing.T, v *View) []byte {
	t.Helper()
	var b bytes.Buffer
	if err := v.state().write(&b); err != nil {
		t.Fatal(err)
	}
	return b.Bytes()
}

// A gateway reaches the member's state, whether it syncs frequently or only once at the end.
func TestFollowersHaveTheSameState(t *testing.T) {
	rng := rand.New(rand.NewPCG(5, 6))
	m, early, late := newMachine(t), NewFollower(nodeID(1)), NewFollower(nodeID(2))
	syncFollower(t, m, early)
	for i := range 2000 {
		m.do(randomCommand(t, rng))
		switch i {
		case 700: // reuse a request id, as a retry does
			m.entry(Encode(requestID(5), randomCommand(t, rng)))
		case 900:
			m.index++
			m.StoreConfiguration(m.index, raft.Configuration{Servers: []raft.Server{{ID: raft.ServerID(nodeID(3))}}})
		}
		if i%10 == 0 {
			syncFollower(t, m, early)
		}
	}
	m.must(SetBalance{BalancePaused})
	syncFollower(t, m, early)
	syncFollower(t, m, late)
	for _, f := range []*Follower{early, late} {
		if f.View().Balance != BalancePaused {
			t.Error("a follower does not know that the balance is paused")
		}
		if !bytes.Equal(stateBytes(t, f.View()), stateBytes(t, m.View())) || f.View().GatewayHash() != m.View().GatewayHash() {
			t.Error("the states differ")
		}
	}
	if len(m.View().Voters) != 1 {
		t.Errorf("voters: %v", m.View().Voters)
	}
}

// A gateway receives only new entries, unless it lags so far that it needs the full state.
func TestFollowersReceiveOnlyNewEntries(t *testing.T) {
	m, f := newMachine(t), NewFollower(nodeID(1))
	for range 1000 {
		m.must(PolicySet{rule(t, "p", `"limit": 1, "window": "1s"`), nil})
	}
	whole := syncFollower(t, m, f)
	m.must(PolicySet{rule(t, "q", `"limit": 1, "window": "1s"`), nil})
	if sent := syncFollower(t, m, f); sent > 200 || sent >= whole {
		t.Errorf("%d bytes for one change, %d for all", sent, whole)
	}
	for range maxRecent + 1 {
		m.must(PolicySet{rule(t, "p", `"limit": 1, "window": "1s"`), nil})
	}
	if sent := syncFollower(t, m, f); sent > 2*whole {
		t.Errorf("%d bytes for a lagging follower, want about the size of the full state", sent)
	}
}

// After a malformed message, a gateway keeps its state and still accepts later updates.
func TestFollowersSurviveBadMessages(t *testing.T) {
	m, f := newMachine(t), NewFollower(nodeID(1))
	m.must(PolicySet{rule(t, "p", `"limit": 1, "window": "1s"`), nil})
	syncFollower(t, m, f)
	index := f.View().Index
	unknown := appendNumber(appendNumber([]byte{msgEntry}, index+1), 3)
	for _, bad := range []string{"", "\x09", "\x02", "\x04\x09\x01\x05", string(unknown) + "\xff\xff\xff", string(unknown) + "\x01", "\x01RLFSM\x63", "\x01RLFS", "\x03\xff\xff\xff\xff\x7f"} {
		if _, err := f.Hear(bufio.NewReader(strings.NewReader(bad))); err == nil {
			t.Errorf("malformed message %q was accepted", bad)
		}
	}
	if f.View().Index != index || f.View().Policies.Len() != 1 {
		t.Errorf("malformed messages changed the state; index is %d", f.View().Index)
	}
	m.must(PolicySet{rule(t, "q", `"limit": 1, "window": "1s"`), nil})
	syncFollower(t, m, f)
	if f.View().Policies.Len() != 2 {
		t.Error("the follower ignores updates after an error")
	}
}

// FuzzHear checks that arbitrary messages cannot make a Follower panic or exhaust memory.
func FuzzHear(f *testing.F) {
	m := newMachine(f)
	m.must(PolicySet{rule(f, "p", `"limit": 1, "window": "1s"`), nil})
	var b bytes.Buffer
	w := bufio.NewWriter(&b)
	if _, err := m.sendUpdates(w, 0, BuildLevel); err != nil || w.Flush() != nil {
		f.Fatal(err)
	}
	f.Add(b.Bytes())
	f.Add(append(appendNumber(appendNumber([]byte{msgEntry}, 9), 1), 0))
	f.Add([]byte{msgPayload, 2, 'h', 'i'})
	f.Fuzz(func(t *testing.T, text []byte) {
		follower, r := NewFollower(nodeID(1)), bufio.NewReader(bytes.NewReader(text))
		for {
			if _, err := follower.Hear(r); err != nil {
				return
			}
			if _, err := r.Peek(1); errors.Is(err, io.EOF) {
				return
			}
		}
	})
}
