package harness

import (
	"fmt"
	"os"
	"os/exec"
	"runtime"
	"strings"
	"testing"

	"github.com/rlserver/rlserver/internal/testing/servertest"
)

// networkPassword is the admin password of nodes in a namespace.
const networkPassword = "a-password-of-tests"

// Namespace is a network namespace without a route to or from the host.
type Namespace struct{ file *os.File }

// NewNamespace creates a namespace that ends with the test. It needs root.
func NewNamespace(t *testing.T) *Namespace {
	t.Helper()
	servertest.NeedRoot(t)
	type made struct {
		file *os.File
		err  error
	}
	all := make(chan made)
	go func() {
		runtime.LockOSThread() // never unlocked, so the thread ends with this goroutine
		err := newNetworkNamespace()
		if err != nil {
			all <- made{nil, err}
			return
		}
		file, err := os.Open("/proc/thread-self/ns/net")
		all <- made{file, err}
	}()
	m := <-all
	if m.err != nil {
		servertest.Missing(t, "a network namespace: %v", m.err)
	}
	t.Cleanup(func() { m.file.Close() })
	return &Namespace{m.file}
}

// Path returns the file through which other programs enter the namespace.
func (ns *Namespace) Path() string { return fmt.Sprintf("/proc/%d/fd/%d", os.Getpid(), ns.file.Fd()) }

// wrap makes a command run within the namespace.
func (ns *Namespace) wrap(cmd *exec.Cmd) {
	cmd.Args = append([]string{"nsenter", "--net=" + ns.Path(), cmd.Path}, cmd.Args[1:]...)
	cmd.Path = "/usr/bin/nsenter"
}

// Dial connects from inside the namespace.
func (ns *Namespace) Dial(addr string) (*Client, error) {
	type made struct {
		client *Client
		err    error
	}
	all := make(chan made)
	go func() {
		runtime.LockOSThread()
		err := enterNetworkNamespace(ns.file)
		if err != nil {
			all <- made{nil, err}
			return
		}
		c, err := dial(servertest.RealSockets(), addr, nil)
		all <- made{c, err}
	}()
	m := <-all
	return m.client, m.err
}

// Run runs a program within the namespace, which must succeed.
func (ns *Namespace) Run(t *testing.T, input string, words ...string) {
	t.Helper()
	cmd := exec.Command(words[0], words[1:]...)
	if cmd.Err != nil {
		servertest.Missing(t, "%v", cmd.Err)
	}
	ns.wrap(cmd)
	cmd.Stdin = strings.NewReader(input)
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("%s: %v: %s", strings.Join(words, " "), err, out)
	}
}
