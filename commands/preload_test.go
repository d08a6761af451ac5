package commands_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/rlserver/rlserver/limit"
	"github.com/rlserver/rlserver/policy"
	"github.com/rlserver/rlserver/state"
	"github.com/rlserver/rlserver/tests/memcluster"
)

// checkPipeline returns an encoded pipeline with one RL.CHECK per client.
func checkPipeline(clients ...string) (in string) {
	for _, client := range clients {
		in += fmt.Sprintf("*4\r\n$8\r\nRL.CHECK\r\n$%d\r\n%s\r\n$8\r\nENDPOINT\r\n$5\r\nGET /\r\n", len(client), client)
	}
	return in
}

// preloads records the buckets of policies that a node preloads.
type preloads struct{ buckets []string }

func (*preloads) Expect([][]byte) {}

func (p *preloads) ExpectPolicies(asks []policy.Ask) {
	for _, ask := range asks {
		p.buckets = append(p.buckets, fmt.Sprintf("%d %q", ask.Slot, ask.Key))
	}
}

// usedBuckets returns the buckets of policies that the node has charged, in the format of preloads.
func (w *testNode) usedBuckets() (all []string) {
	for slot := range uint16(state.Slots) {
		for pos, more := uint64(0), true; more; {
			pos, more, _ = w.store.ScanPolicies(slot, pos, nil, w.now, func(key []byte, _ limit.Spec) {
				all = append(all, fmt.Sprintf("%d %q", slot, key))
			})
		}
	}
	return all
}

// A pipeline of RL.CHECK preloads the next clients' buckets, for the policies that matched the
// session's last request and have one bucket per client.
func TestPreloadChecks(t *testing.T) {
	w := newTestNode(t)
	cfg, seen := w.config(), new(preloads)
	cfg.Preloader = seen
	w.serve(t, cfg)
	w.mustSet(t, "RL.POLICY.SET client LIMIT 9 WINDOW 1s", "RL.POLICY.SET page LIMIT 9 WINDOW 1s PER client,endpoint SCOPE pages",
		"RL.POLICY.SET all LIMIT 9 WINDOW 1s PER - SCOPE all")
	w.send([]byte(checkPipeline("a")))
	seen.buckets = nil
	w.send([]byte(checkPipeline("a", "b", "c")))
	byClient := slices.DeleteFunc(w.usedBuckets(), func(ask string) bool { return !strings.Contains(ask, "\\x06client\\x01\\x06client") })
	slices.Sort(byClient)
	slices.Sort(seen.buckets)
	if len(byClient) != 3 || !slices.Equal(seen.buckets, byClient) {
		t.Errorf("expected %q, asked %q", seen.buckets, byClient)
	}
}

// watchedAndPlainNodes returns two nodes with the policies. seen gets the buckets that the first preloads.
func watchedAndPlainNodes(t *testing.T, policies []string) (w, plain *testNode, seen *preloads) {
	t.Helper()
	w, plain, seen = newTestNode(t), newTestNode(t), new(preloads)
	cfg := w.config()
	cfg.Preloader = seen
	w.serve(t, cfg)
	w.mustSet(t, policies...)
	plain.mustSet(t, policies...)
	return w, plain, seen
}

// If policies share the traffic, the buckets of each are preloaded, and the replies are those that
// single commands get.
func TestPreloadForSeveralPolicies(t *testing.T) {
	policies := []string{
		"RL.POLICY.SET all LIMIT 3 WINDOW 1h", "RL.POLICY.SET some LIMIT 2 WINDOW 1h CLIENT a CLIENT c",
		"RL.POLICY.SET free EXEMPT CLIENT e", "RL.POLICY.SET net LIMIT 4 WINDOW 1h CLIENT 10.0.0.0/8 PREFIX4 24",
	}
	w, plain, seen := watchedAndPlainNodes(t, policies)
	clients := []string{"a", "b", "10.0.0.1", "e", "c", "a", "d", "10.0.0.2", "b"}
	for range 4 {
		seen.buckets = nil
		want := ""
		for _, client := range clients {
			reply, _ := plain.send([]byte(checkPipeline(client)))
			want += string(reply)
		}
		if got, _ := w.send([]byte(checkPipeline(clients...))); string(got) != want {
			t.Fatalf("got %q, want %q", got, want)
		}
	}
	asked := w.usedBuckets()
	if len(asked) != 5 {
		t.Errorf("asked %q, want the buckets of four clients and a network", asked)
	}
	for _, ask := range asked {
		if grouped := strings.Contains(ask, "net"); slices.Contains(seen.buckets, ask) == grouped {
			t.Errorf("asked %s, expected %q", ask, seen.buckets)
		}
	}
}

// A long pipeline preloads no buckets for a rare policy. Its replies are those that single commands get, even
// after a long run of clients that another policy has decided.
func TestPreloadInLongPipelines(t *testing.T) {
	run := "RL.POLICY.SET run LIMIT 2 WINDOW 1h"
	for client := 10; client < 30; client++ {
		run += fmt.Sprint(" CLIENT ", client)
	}
	policies := []string{"RL.POLICY.SET all LIMIT 3 WINDOW 1h", run, "RL.POLICY.SET rare LIMIT 4 WINDOW 1h CLIENT 40 CLIENT 41 CLIENT 42"}
	w, plain, seen := watchedAndPlainNodes(t, policies)
	for range 6 {
		seen.buckets = nil
		pipeline, want := "", ""
		for client := range 64 {
			command := checkPipeline(fmt.Sprintf("%02d", client))
			reply, _ := plain.send([]byte(command))
			pipeline += command
			want += string(reply)
		}
		if got, _ := w.send([]byte(pipeline)); string(got) != want {
			t.Fatalf("got %q, want %q", got, want)
		}
	}
	expected := strings.Join(seen.buckets, "\n")
	for name, want := range map[string]int{"all": 64, "run": 64, "rare": 0} {
		if got := strings.Count(expected, name); got != want {
			t.Errorf("preloaded %d buckets of the policy %s, want %d", got, name, want)
		}
	}
}

func TestPreloadDoesNotAllocate(t *testing.T) {
	w := newTestNode(t)
	w.mustSet(t, scopes()...)
	pipeline := checkPipeline("a", "b", "c", "d")
	if n := w.allocations(t, []byte(pipeline), 1_000_000); n != 0 {
		t.Errorf("%v allocations per pipeline, want 0", n)
	}
}

// A check reuses a preloaded bucket only if it is that of its own client and policy.
func TestPreloadMisses(t *testing.T) {
	w := newTestNode(t)
	w.mustSet(t, "RL.POLICY.SET all LIMIT 9 WINDOW 1h", "RL.POLICY.SET vip LIMIT 5 WINDOW 1h CLIENT vip")
	const echo = "*2\r\n$4\r\nECHO\r\n$2\r\nba\r\n" // preloaded as the client "ba", which ends like "a"
	w.send([]byte(checkPipeline("a")))
	for _, step := range []struct{ in, want string }{
		{echo + checkPipeline("a", "ba", "a"), "[1 9 7 ,[1 9 8 ,[1 9 6 "},
		{checkPipeline("a", "vip", "ba", "a"), "[1 9 5 ,[1 5 4 ,[1 9 7 ,[1 9 4 "},
		{checkPipeline("ba", "a", "vip"), "[1 9 6 ,[1 9 3 ,[1 5 3 "},
	} {
		out, _ := w.send([]byte(step.in))
		var got []string
		for line := range strings.Lines(memcluster.Show(t, out)) {
			if line[0] == '[' {
				got = append(got, line[:len("[1 9 8 ")])
			}
		}
		if strings.Join(got, ",") != step.want {
			t.Errorf("got %q, want %q", got, step.want)
		}
	}
}
