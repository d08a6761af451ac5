package harness

import (
	"cmp"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/rlserver/rlserver/internal/testing/faultinject"
	"github.com/rlserver/rlserver/internal/testing/servertest"
)

const (
	// WriteBound is the longest time that the reply to a Raft write, such as RL.POLICY.SET, may
	// take, even during a failure. Popular client libraries time out after this time.
	WriteBound = 3 * time.Second
	// RecoveryBound is how soon a cluster must accept writes after it has regained its
	// majority.
	RecoveryBound = 5 * time.Second
)

const clusterSecret = "0123456789abcdef0123456789abcdef"

// Node is a server that keeps its name and directory across restarts. Unless Host is
// set, each start uses new ports.
type Node struct {
	*Server // the current or last process

	Name, Dir  string
	SecretFile string // empty for a standalone node
	Program    string // if set, the next start runs this build of rlserver instead of Binary

	Host    string   // if set, the node uses the default ports of this address
	BusPort string   // if set, the real bus port; other nodes still dial the default port
	Flags   []string // command-line flags for every start

	Namespace, ClientNamespace *Namespace // where the node and its clients run; nil for the host

	Served string   // if set, the folder in which the node records its served slots
	Suffix string   // added to Name in those records, to tell two nodes with one name apart
	runs   int      // number of starts
	Env    []string // additional environment for every start

	IP      string             // the address on which the node listens; set by the first start
	sockets servertest.Sockets // of the test that first started the node
}

// NewNode makes a node that does not run yet.
func NewNode(t *testing.T, name string) *Node {
	t.Helper()
	return &Node{Name: name, Dir: filepath.Join(t.TempDir(), "data"), SecretFile: servertest.WriteFile(t, "secret", clusterSecret+"\n")}
}

// OtherNode returns a Node for asking a process that the test has started in another way.
func OtherNode(t *testing.T, addr string) *Node {
	t.Helper()
	return &Node{Server: &Server{Addr: addr}, Name: addr, sockets: servertest.SocketsOf(t)}
}

// Start starts the node and does not wait until it is ready.
func (n *Node) Start(t *testing.T, more ...string) *Node {
	t.Helper()
	more = append(slices.Clone(n.Flags), more...)
	if n.runs == 0 {
		n.sockets, n.IP = servertest.SocketsOf(t), cmp.Or(n.Host, newIP(t))
	}
	anyPort := n.IP + ":0"
	if n.Host != "" {
		more = append(more, "--addr", n.Host+":7379", "--bus-addr", n.Host+":17379", "--admin-addr", n.Host+":8379")
	}
	if n.BusPort != "" {
		more = append(more, "--bus-addr", n.Host+":"+n.BusPort, "--announce-bus-addr", n.Host+":17379")
	}
	if n.Namespace != nil { // an address outside loopback requires passwords
		more = append(more, "--admin-addr", "127.0.0.1:8379")
		n.Env = append(n.Env, "RLSERVER_PASSWORD=another-"+networkPassword, "RLSERVER_ADMIN_PASSWORD="+networkPassword)
	}
	if n.SecretFile != "" {
		more = append([]string{"--cluster-secret-file", n.SecretFile, "--bus-addr", anyPort}, more...)
	}
	l := launch{
		program: n.Program, name: n.Name, served: n.Served, ip: n.IP, env: slices.Clone(n.Env), namespace: n.Namespace,
	}
	l.args = append([]string{
		"--dir", n.Dir, "--node-name", n.Name, "--addr", anyPort, "--admin-addr", anyPort,
		"--log-format", "json", "--log-level", "info",
	}, more...)
	if n.runs++; n.Served != "" {
		record, now := fmt.Sprintf("%s/%s_%d", n.Served, n.Name+n.Suffix, n.runs), Clock(t)
		l.env = append(l.env, faultinject.ServedFile+"="+record)
		l.atEnd = append(l.atEnd, func() {
			if err := recordExit(record, now()); err != nil {
				t.Error(err)
			}
		})
	}
	s := l.start(t)
	n.Server = s
	t.Cleanup(func() { s.stopAtCleanup(t, n.Name) })
	return n
}

// stopAtCleanup stops the process if it still runs, even if it is paused. It prints the
// server log after a failure, a data race, or a panic from which the server has recovered.
func (s *Server) stopAtCleanup(t *testing.T, name string) {
	t.Helper()
	select {
	case <-s.Exited:
	default:
		if s.simulated != nil {
			break // it is killed, because handing over its slots would take longer than most tests
		}
		s.Signal(t, syscall.SIGCONT)
		s.Signal(t, syscall.SIGTERM)
		if err := s.Wait(t); err != nil {
			t.Errorf("%s did not stop cleanly: %v", name, err)
		}
	}
	if log := s.Log.String(); t.Failed() || strings.Contains(log, "DATA RACE") || strings.Contains(log, `"panic":`) {
		t.Errorf("the log of %s:\n%s", name, s.Log)
	}
}

// ExpectUnready waits until the node logs that it is waiting for other nodes.
func (n *Node) ExpectUnready(t *testing.T) {
	t.Helper()
	line := n.ExpectLog(t, "not ready yet")
	n.Addr, n.BusAddr = LogField(line, "addr"), LogField(line, "bus-addr")
	n.HTTPAddr, n.GRPCAddr = LogField(line, "http-addr"), LogField(line, "grpc-addr")
}

// ExpectReady waits until the node is part of its cluster.
func (n *Node) ExpectReady(t *testing.T) {
	t.Helper()
	line := n.ExpectLog(t, "ready")
	n.Addr, n.BusAddr, n.AdminAddr = LogField(line, "addr"), LogField(line, "bus-addr"), LogField(line, "admin-addr")
	n.HTTPAddr, n.GRPCAddr = LogField(line, "http-addr"), LogField(line, "grpc-addr")
}

// Kill sends SIGKILL and waits until the process has exited.
func (n *Node) Kill(t *testing.T) {
	t.Helper()
	n.Signal(t, syscall.SIGKILL)
	_ = n.Wait(t) // an exit error is expected, because the process was killed
}

// ExpectExit waits until the process exits, and checks for exit code 1 and the reason in
// its log.
func (n *Node) ExpectExit(t *testing.T, why string) {
	t.Helper()
	_ = n.Wait(t) // the exit code is checked below
	if code := n.exitCode(); code != 1 || !strings.Contains(n.Log.String(), why) {
		t.Errorf("%s ended with code %d, want 1 and %q\n%s", n.Name, code, why, n.Log)
	}
}

// Connect connects to the node, from ClientNamespace if that is set.
func (n *Node) Connect() (*Client, error) {
	if n.ClientNamespace == nil {
		return dial(n.sockets, n.Addr, nil)
	}
	c, err := n.ClientNamespace.Dial(n.Addr)
	if err != nil {
		return nil, err
	}
	if _, err := c.Try("AUTH admin " + networkPassword); err != nil {
		c.Close()
		return nil, err
	}
	return c, nil
}

// Try sends a command on a new connection.
func (n *Node) Try(command string) (string, error) {
	c, err := n.Connect()
	if err != nil {
		return "", err
	}
	defer c.Close()
	// Set a deadline, because a paused or hanging node would never reply.
	if err := c.SetDeadline(time.Now().Add(2 * WriteBound)); err != nil {
		return "", err
	}
	return c.Try(command)
}

// Do is like Try, but fails the test on an error or an error reply.
func (n *Node) Do(t *testing.T, command string) string {
	t.Helper()
	reply, err := n.Try(command)
	if err != nil || strings.HasPrefix(reply, "-") {
		t.Fatalf("%s: %s: %s %v", n.Name, command, reply, err)
	}
	return reply
}

// Status returns the fields of RL.CLUSTER.STATUS, or nil if the node does not answer.
func (n *Node) Status(t *testing.T) map[string]string {
	t.Helper()
	c, err := n.Connect()
	if err != nil {
		return nil
	}
	defer c.Close()
	return c.Status()
}

// Status is like Node.Status on this connection.
func (c *Client) Status() map[string]string {
	fields := map[string]string{}
	for _, name := range []string{"state", "leader", "members", "members_alive", "voters", "voters_alive", "policies", "cluster"} {
		fields[name] = ""
	}
	if _, err := fmt.Fprint(c, Encode("RL.CLUSTER.STATUS")); err != nil {
		return nil
	}
	// The reply is an array of alternating names and values.
	head, err := c.Reader.ReadString('\n')
	if err != nil {
		return nil
	}
	var words int
	if _, err := fmt.Sscanf(head, "*%d", &words); err != nil {
		return nil
	}
	for range words / 2 {
		name, err := c.Reply()
		if err != nil {
			return nil
		}
		if fields[name], err = c.Reply(); err != nil {
			return nil
		}
	}
	return fields
}

// SetPolicy sets a policy with a limit per second.
func (n *Node) SetPolicy(t *testing.T, name string, limit int) {
	t.Helper()
	n.Do(t, fmt.Sprintf("RL.POLICY.SET %s LIMIT %d WINDOW 1s", name, limit))
}

// HasPolicy reports whether the node has the policy with this limit.
func (n *Node) HasPolicy(name string, limit int) bool {
	reply, err := n.Try("RL.POLICY.GET " + name)
	return err == nil && strings.HasPrefix(reply, fmt.Sprintf("[name %s limit %d ", name, limit))
}

// ExpectPolicies waits until the node has all these policies with their limits.
func (n *Node) ExpectPolicies(t *testing.T, limits map[string]int) {
	t.Helper()
	var missing []string
	deadline, tick := time.After(servertest.Timeout), time.NewTicker(10*time.Millisecond)
	defer tick.Stop()
	for {
		missing = missing[:0]
		for name, limit := range limits {
			if !n.HasPolicy(name, limit) {
				missing = append(missing, name)
			}
		}
		if len(missing) == 0 {
			return
		}
		select {
		case <-tick.C:
		case <-deadline:
			reply, err := n.Try("RL.POLICY.GET " + missing[0])
			t.Fatalf("%s lacks %d of %d policies, or has different ones: for %s it returns %s %v", n.Name, len(missing), len(limits), missing[0], reply, err)
		}
	}
}

// SlotsOwned returns the number of slots that the node reports as its own.
func (n *Node) SlotsOwned(t *testing.T) (owned int) {
	t.Helper()
	_, _ = fmt.Sscan(n.Status(t)["slots_owned"], &owned) // owned stays 0 if the node does not answer
	return owned
}
