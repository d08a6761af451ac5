// Package ports_test builds two nodes from the ports of package commands, as a program outside this
// module would. The import rules keep it from using internal packages.
package ports_test

import (
	"errors"
	"fmt"
	"hash/crc32"
	"strings"
	"testing"
	"time"

	"github.com/rlserver/rlserver/commands"
	"github.com/rlserver/rlserver/internal/entrance/acl"
	"github.com/rlserver/rlserver/limit"
	"github.com/rlserver/rlserver/policy"
	"github.com/rlserver/rlserver/resp"
	"github.com/rlserver/rlserver/state"
)

const now = int64(1000 * time.Hour)

// store implements Buckets and PolicyBuckets.
type store struct{ *state.Store }

func (s store) Hold(slots []uint16) commands.Held         { return held{s.Store.Hold(slots)} }
func (store) Within(h commands.Held) commands.PolicyKeyed { return h.(held) }
func (store) TopAsked(int, int64) []commands.TopKey       { return nil }
func (store) TopDenied(int, int64) []commands.TopKey      { return nil }

func (s store) Inspect(key []byte, now int64) (commands.BucketInfo, bool) {
	return bucketInfo(s.Store.Inspect(key, now))
}

func (s store) InspectPolicy(slot uint16, key []byte, now int64) (commands.BucketInfo, bool) {
	return bucketInfo(s.Store.InspectPolicy(slot, key, now))
}

func (s store) Take(id commands.TakeID, asks []policy.Ask, req limit.Request, now int64, out []limit.Decision) (bool, error) {
	return s.Store.Take(state.TakeID(id), asks, req, now, out)
}

func (s store) GiveBack(id commands.TakeID, slot uint16, key []byte, now int64) bool {
	return s.Store.GiveBack(state.TakeID(id), slot, key, now)
}

type held struct{ *state.Held }

func (h held) Inspect(key []byte, now int64) (commands.BucketInfo, bool) {
	return bucketInfo(h.Held.Inspect(key, now))
}

func (h held) InspectPolicy(slot uint16, key []byte, now int64) (commands.BucketInfo, bool) {
	return bucketInfo(h.Held.InspectPolicy(slot, key, now))
}

func bucketInfo(info state.Info, found bool) (commands.BucketInfo, bool) {
	return commands.BucketInfo{Spec: info.Spec, Remaining: info.Remaining}, found
}

func newStore(t *testing.T) store {
	t.Helper()
	s, err := state.New(state.Config{
		MaxMemory: 1 << 20,
		Hash:      func(key []byte) uint64 { return uint64(crc32.ChecksumIEEE(key)) },
		Rand:      func() uint64 { return 1 },
	})
	if err != nil {
		t.Fatal(err)
	}
	return store{s}
}

// node implements Ownership and Remote. It owns all slots or none.
type node struct {
	store      store
	dispatcher *commands.Dispatcher
	owner      *node // nil if this node owns the slots
	down       error // the error of every forwarded request
	fallbacks  int
}

func (*node) Slot(key []byte) uint16        { return state.Slot(key) }
func (n *node) Serve(uint16) (uint64, bool) { return 1, n.owner == nil }
func (*node) MayAnswer() bool               { return true }
func (n *node) Holds(uint16, uint64) bool   { return n.owner == nil }
func (*node) Owner(uint16) string           { return "owner" }

func (n *node) Ask(q commands.Questions) {
	call := n.owner.dispatcher.Answering(true, q.Len(), now)
	defer call.Holds()
	for i := range q.Len() {
		if n.down != nil {
			q.Answered(i, nil, n.down)
			continue
		}
		_, request := q.Question(i)
		reply, err := call.Answer(nil, request)
		q.Answered(i, reply, err)
	}
}

// policies is a set of policies that never changes.
type policies struct {
	commands.Policies
	view *policy.View
}

func (p policies) View() *policy.View { return p.view }

func newNode(t *testing.T, owner *node) *node {
	t.Helper()
	rule, err := policy.Compile(policy.Policy{Name: "all", Limit: 5, Window: int64(time.Hour), Version: 1}, limit.DefaultBounds())
	if err != nil {
		t.Fatal(err)
	}
	n := &node{store: newStore(t), owner: owner}
	n.dispatcher, err = commands.New(commands.Config{
		Buckets:       n.store,
		PolicyBuckets: n.store,
		Policies:      policies{view: new(policy.View).Set(rule)},
		Ownership:     n,
		Server:        struct{ commands.Server }{},
		Users:         func() *acl.Users { return acl.OpenUsers(commands.ACLCommands()) },
		Clock:         func() int64 { return now },
		After:         func(int64, func()) {},
		Bounds:        limit.DefaultBounds(),
		MaxKey:        commands.DefaultMaxKey,
		Events:        commands.Events{Fallback: func(policy.OnError, error) { n.fallbacks++ }},
		Sharing: &commands.Sharing{
			Remote:   n,
			Fallback: newStore(t),
			Nodes:    func() int64 { return 2 },
			OnError:  policy.OnErrorLocal,
		},
	})
	if err != nil {
		t.Fatal(err)
	}
	return n
}

// expect sends inline commands, and checks that the replies contain want, with spaces for line ends.
func (n *node) expect(t *testing.T, lines, want string) {
	t.Helper()
	limits := resp.DefaultLimits()
	s := resp.NewSession(resp.ClientInfo{}, n.dispatcher, &limits, nil)
	s.Received(copy(s.Buffer(), lines+"\r\n"))
	for s.Process(now) == resp.StatusWait {
		s.Start(func() {}) // Ask replies before it returns
	}
	if got := strings.ReplaceAll(string(s.Output()), "\r\n", " "); !strings.Contains(got, want) {
		t.Errorf("%s: got %q, want %q", lines, got, want)
	}
}

func TestDispatcherOnOwnPorts(t *testing.T) {
	owner := newNode(t, nil)
	other := newNode(t, owner)

	owner.expect(t, "RL.ALLOW k 10 1h", ":1 :10 :9 ")
	other.expect(t, "RL.ALLOW k 10 1h", ":1 :10 :8 ")
	other.expect(t, "RL.REFUND k 1", ":1 :9 ")
	other.expect(t, "RL.CHECK c", ":1 :5 :4 ")
	owner.expect(t, "MULTI\r\nRL.ALLOW k 10 1h\r\nEXEC", ":1 :10 :8 ")
	owner.expect(t, "RL.CHECK c", ":1 :5 :3 ")
	if got := other.store.Len(); got != 0 {
		t.Errorf("the node without slots has %d buckets", got)
	}
	if got := other.dispatcher.PolicyCounts(); len(got) != 1 || got[0] != (commands.PolicyCount{Name: "all", Decisions: 1}) {
		t.Errorf("got the counts %+v", got)
	}

	other.down = fmt.Errorf("%w: it is off", commands.ErrNotAsked)
	other.expect(t, "RL.ALLOW k 10 1h", ":4 ") // one unit of this node's half
	other.expect(t, "RL.REFUND k 1", "nothing was charged")
	other.down = errors.New("no reply")
	other.expect(t, "RL.REFUND k 1", "outcome unknown")
	if other.fallbacks != 1 {
		t.Errorf("got %d fallbacks, want 1", other.fallbacks)
	}
}
