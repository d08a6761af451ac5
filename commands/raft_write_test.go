package commands_test

import (
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/rlserver/rlserver/resp"
	"github.com/rlserver/rlserver/tests/memcluster"
)

// A session that waits for a cluster write delays its later commands, and unlocks the slots of its
// transaction. It resumes when any goroutine completes the write.
func TestWritesWait(t *testing.T) {
	w := newTestNode(t)
	w.cluster.slow = true
	s := w.session
	s.Received(copy(s.Buffer(), "MULTI\r\nRL.ALLOW k 9 1m\r\nRL.NODE.DRAIN node-2\r\nRL.ALLOW k 9 1m\r\nEXEC\r\nPING\r\n"))
	if status := s.Process(w.now); status != resp.StatusWait {
		t.Fatalf("status %d", status)
	}
	// Lock the key's slot. The test hangs here if the waiting transaction has not unlocked it.
	w.store.Hold([]uint16{w.owner.Slot([]byte("k"))}).Release()
	woken := make(chan struct{})
	s.Start(func() { close(woken) })
	if len(w.cluster.changes) > 0 {
		t.Fatalf("answered already: %q", w.cluster.changes)
	}
	if out, _ := memcluster.Exchange(w.connect(2), []byte("RL.ALLOW k 9 1m\r\n"), w.now); memcluster.Show(t, out) != "[1 9 7 0 13334]\n" {
		t.Errorf("another connection got %q", out)
	}
	go w.cluster.pending[0]()
	<-woken
	if status := s.Process(w.now); status != resp.StatusFlush && status != resp.StatusRead {
		t.Fatalf("status %d", status)
	}
	for s.Process(w.now) == resp.StatusFlush {
	}
	want := "OK\nQUEUED\nQUEUED\nQUEUED\n[[1 9 8 0 6667] OK [1 9 6 0 20000]]\nPONG\n"
	if diff := cmp.Diff(want, memcluster.Show(t, s.Output())); diff != "" {
		t.Error(diff)
	}
	if diff := cmp.Diff([]string{"3 node-2"}, w.cluster.changes); diff != "" {
		t.Error(diff)
	}
}

// A server without policies and without a cluster refuses the commands that need them, and lists
// itself as the only node.
func TestStandalone(t *testing.T) {
	w := newTestNode(t)
	cfg := w.config()
	cfg.Policies, cfg.PolicyBuckets, cfg.Cluster = nil, nil, nil
	w.serve(t, cfg)
	const none = "(error) ERR this server has no policies; RL.ALLOW takes its limits with the request\n"
	for line, want := range map[string]string{
		"RL.CHECK c":                            none,
		"RL.EXPLAIN c":                          none,
		"RL.RESET c POLICY p":                   none,
		"RL.POLICY.SET p LIMIT 1 WINDOW 1s":     none,
		"RL.POLICY.GET p":                       none,
		"RL.POLICY.DEL p":                       none,
		"RL.CLIENT.GET c":                       none,
		"RL.CLIENT.LIST":                        none,
		"RL.GRANT c 1 POLICY p":                 none,
		"RL.POLICY.LIST":                        none,
		"RL.NODE.LIST":                          `[["name" "node-1" "id" "` + strings.Repeat("ab", 20) + `" "addr" "127.0.0.1:7379" "bus_addr" "" "role" "leader" "state" "alive" "slots" 16384 "epoch" 1]]` + "\n",
		"RL.SLOT.LIST":                          `[[0 16383 "node-1" (nil) 1]]` + "\n",
		"RL.NODE.DRAIN node-1":                  "(error) ERR this server is not a member of a cluster\n",
		"RL.SLOT.MOVE 0 1 node-1":               "(error) ERR this server is not a member of a cluster\n",
		"RL.CLUSTER.STATUS":                     `["state" "ok" "mode" "standalone" "node" "node-1" "members" "1" "slots_owned" "16384"]` + "\n",
		"MULTI\r\nRL.NODE.DRAIN node-1\r\nEXEC": "OK\nQUEUED\n[(error) ERR this server is not a member of a cluster]\n",
		"MULTI\r\nRL.CHECK c\r\nPING\r\nEXEC":   "OK\nQUEUED\nQUEUED\n[" + strings.TrimSuffix(none, "\n") + " PONG]\n",
		"RL.NODE.DRAIN \"\"":                    "(error) ERR name must be 1 to 512 bytes, got 0\n",
		"RL.SLOT.MOVE 0 1 \"\"":                 "(error) ERR name must be 1 to 512 bytes, got 0\n",
	} {
		out, _ := w.send([]byte(line + "\r\n"))
		if diff := cmp.Diff(want, memcluster.Show(t, out)); diff != "" {
			t.Errorf("%s: %s", line, diff)
		}
	}
	if got := w.handler.PolicyCounts(); got != nil {
		t.Errorf("PolicyCounts() = %v without policies, want nil", got)
	}
}
