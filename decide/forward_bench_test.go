package decide_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/rlserver/rlserver/decide"
	"github.com/rlserver/rlserver/limit"
	"github.com/rlserver/rlserver/policy"
	"github.com/rlserver/rlserver/resp"
	"github.com/rlserver/rlserver/tests/memcluster"
)

// directOwner executes forwarded requests on another dispatcher, without a network.
type directOwner struct {
	owner *memcluster.Node
	reply []byte
}

func (o *directOwner) Ask(q decide.Questions) {
	call := o.owner.BeginForwarded(true, q.Len(), memcluster.Start)
	for i := range q.Len() {
		_, request := q.Question(i)
		var err error
		o.reply, err = call.Answer(o.reply[:0], request)
		q.Answered(i, o.reply, err)
	}
	call.Holds()
}

// newDirectPair returns two members with a policy that allows every request. Forwarding from node 0
// allocates nothing outside the nodes.
func newDirectPair(tb testing.TB) *memcluster.Cluster {
	tb.Helper()
	link := &directOwner{}
	pair := memcluster.NewPair(tb, policy.OnErrorError, func(_ int, cfg *memcluster.Config) { cfg.Forwarding.Forwarder = link })
	link.owner = pair.Nodes[1]
	pair.Nodes[0].MustSend("RL.POLICY.SET everybody LIMIT 1000000000 WINDOW 1d")
	return pair
}

// newClusterBatch returns a function that sends 16 commands to node 0 of two. owner is the index of
// the node that owns all their keys. Every request is allowed.
func newClusterBatch(tb testing.TB, command string, owner int) (run func()) {
	tb.Helper()
	w := newDirectPair(tb).Nodes[0]
	var batch []byte
	for i := range 16 {
		args := strings.Fields(fmt.Sprintf(command, memcluster.KeyOn(owner, fmt.Sprint("key", i))))
		batch = fmt.Appendf(batch, "*%d\r\n", len(args))
		for _, arg := range args {
			batch = fmt.Appendf(batch, "$%d\r\n%s\r\n", len(arg), arg)
		}
	}
	if out, _ := memcluster.Exchange(w.Session, batch, memcluster.Start); strings.Count(string(out), ":1\r\n:1000000000\r\n:999999999\r\n") != 16 {
		tb.Fatalf("the owner did not allow all requests: %q", out)
	}
	return func() {
		s := w.Session
		s.Received(copy(s.Buffer(), batch))
		for s.Process(memcluster.Start) == resp.StatusWait {
			// No wake-up callback is needed, because the fake owner replies before Start returns.
			s.Start(func() {})
		}
		s.Sent(len(s.Output()))
	}
}

// BenchmarkForwarding compares local and forwarded decisions. It includes the work of
// both nodes, but no network. One operation is a pipeline of 16 decisions.
func BenchmarkForwarding(b *testing.B) {
	for _, command := range []string{"RL.ALLOW %s 1000000000 1d", "RL.CHECK %s"} {
		for owner, name := range []string{"local", "forwarded"} {
			b.Run(strings.Fields(command)[0]+"/"+name, func(b *testing.B) {
				run := newClusterBatch(b, command, owner)
				b.ReportAllocs()
				for b.Loop() {
					run()
				}
			})
		}
	}
}

func TestClusterDecisionsDoNotAllocate(t *testing.T) {
	for _, command := range []string{"RL.ALLOW %s 1000000000 1d", "RL.CHECK %s"} {
		for owner := range 2 {
			// Under the race detector, the sync.Pool of the node that receives a batch drops some values.
			tolerated := 0
			if raceDetector {
				tolerated = owner
			}
			if n := testing.AllocsPerRun(2000, newClusterBatch(t, command, owner)); n > float64(tolerated) {
				t.Errorf("%s, owned by node %d: %v allocations for 16 decisions", command, owner, n)
			}
		}
	}
}

func TestBlockingDecisionsDoNotAllocate(t *testing.T) {
	if raceDetector {
		t.Skip("sync.Pool drops some values under the race detector")
	}
	n, ctx := newDirectPair(t).Nodes[0], t.Context()
	spec, req := limit.Spec{Limit: 1e9, Window: 3600 * second}, limit.Request{Cost: 1}
	for owner := range 2 {
		about := &policy.Request{Client: []byte(memcluster.KeyOn(owner, "k"))}
		for name, call := range map[string]func() (decide.Result, error){
			"Allow": func() (decide.Result, error) { return n.Allow(ctx, about.Client, spec, req) },
			"Check": func() (decide.Result, error) { return n.Check(ctx, about, req) },
		} {
			allocated := testing.AllocsPerRun(1000, func() {
				if r, err := call(); err != nil || r.Allowed != 1 || r.Source != decide.SourceOwner {
					t.Fatalf("%s, owned by node %d: %+v, %v", name, owner, r, err)
				}
			})
			if allocated != 0 {
				t.Errorf("%s, owned by node %d: %v allocations", name, owner, allocated)
			}
		}
	}
}
