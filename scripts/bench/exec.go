package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"
)

// readyTimeout is how long a server may take to become ready.
const readyTimeout = 3 * time.Minute

// command returns a command whose whole process group is killed when ctx ends.
func command(ctx context.Context, name string, args ...string) *exec.Cmd {
	cmd := exec.CommandContext(ctx, name, args...)
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) }
	return cmd
}

// output runs a command and returns its standard output. An error includes its standard error.
func output(ctx context.Context, dir, name string, args ...string) (string, error) {
	cmd := command(ctx, name, args...)
	cmd.Dir = dir
	var stderr bytes.Buffer
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if ctx.Err() != nil {
		return "", ctx.Err()
	}
	if err != nil {
		return "", fmt.Errorf("%s: %w\n%s", name, err, bytes.TrimSpace(stderr.Bytes()))
	}
	return string(out), nil
}

// moduleRoot returns the directory that contains go.mod.
func moduleRoot(ctx context.Context) (string, error) {
	out, err := output(ctx, "", "go", "env", "GOMOD")
	if err != nil {
		return "", err
	}
	mod := strings.TrimSpace(out)
	if filepath.Base(mod) != "go.mod" {
		return "", errors.New("run this program inside the rlserver repository")
	}
	return filepath.Dir(mod), nil
}

// process is a server that this program started.
type process struct {
	addr     string
	pid      int
	adminURL string   // only for rlserver
	flags    []string // those that bench.start got

	name   string
	log    string // path of the file with the server's output
	kill   context.CancelFunc
	exited chan struct{}
}

// start runs a server in a new subdirectory of dir and waits until it answers PING. args builds the
// command line from that subdirectory and a free address.
func start(ctx context.Context, dir, name string, args func(home, host, port string) []string) (*process, error) {
	p, err := launch(ctx, dir, name, args)
	if err != nil {
		return nil, err
	}
	if err := p.waitFor(ctx, is("PONG"), "PING"); err != nil {
		p.stop()
		return nil, err
	}
	return p, nil
}

// launch is start without the wait.
func launch(ctx context.Context, dir, name string, args func(home, host, port string) []string) (*process, error) {
	addr, err := freeAddr()
	if err != nil {
		return nil, err
	}
	home, err := os.MkdirTemp(dir, "server-")
	if err != nil {
		return nil, err
	}
	p := &process{addr: addr, name: filepath.Base(name), log: filepath.Join(home, "log"), exited: make(chan struct{})}
	log, err := os.Create(p.log)
	if err != nil {
		return nil, err
	}

	running, kill := context.WithCancel(ctx)
	p.kill = kill
	host, port, _ := net.SplitHostPort(addr)
	cmd := command(running, name, args(home, host, port)...)
	cmd.Dir, cmd.Stdout, cmd.Stderr = home, log, log
	cmd.Env = serverEnv(os.Environ())
	err = cmd.Start()
	_ = log.Close() // the server has its own descriptor for the file
	if err != nil {
		kill()
		return nil, err
	}
	p.pid = cmd.Process.Pid
	go func() {
		defer close(p.exited)
		_ = cmd.Wait() // servers are stopped by signal, so the exit status is irrelevant
	}()
	return p, nil
}

// serverEnv removes all RLSERVER_ variables, so that rlserver uses its defaults.
func serverEnv(env []string) []string {
	return slices.DeleteFunc(env, func(e string) bool { return strings.HasPrefix(e, "RLSERVER_") })
}

// flag returns the value of one of p.flags.
func (p *process) flag(name string) string { return p.flags[slices.Index(p.flags, name)+1] }

// stop kills the server and waits for it to exit.
func (p *process) stop() {
	p.kill()
	<-p.exited
}

// waitFor repeats a command until ok accepts its reply.
func (p *process) waitFor(ctx context.Context, ok func(reply) bool, command ...string) error {
	return p.waitUntil(ctx, func(ctx context.Context) error {
		if answer, err := query(ctx, p.addr, command...); err != nil || !ok(answer) {
			return errors.Join(fmt.Errorf("it does not give the expected reply to %s", command[0]), err)
		}
		return nil
	})
}

// waitForListener waits until the server accepts connections at addr.
func (p *process) waitForListener(ctx context.Context, addr string) error {
	return p.waitUntil(ctx, func(ctx context.Context) error {
		conn, err := new(net.Dialer).DialContext(ctx, "tcp", addr)
		if err != nil {
			return err
		}
		return conn.Close()
	})
}

// waitUntil repeats try until it succeeds, for at most three minutes (readyTimeout).
func (p *process) waitUntil(ctx context.Context, try func(context.Context) error) error {
	ctx, cancel := context.WithTimeout(ctx, readyTimeout)
	defer cancel()
	tick := time.NewTicker(20 * time.Millisecond)
	defer tick.Stop()
	for {
		err := try(ctx)
		if err == nil {
			return nil
		}
		select {
		case <-p.exited:
			return fmt.Errorf("%s exited: %s", p.name, p.logTail())
		case <-ctx.Done():
			return fmt.Errorf("%s: %w: %s", p.name, errors.Join(err, ctx.Err()), p.logTail())
		case <-tick.C:
		}
	}
}

// is returns a function that reports whether a reply has this text.
func is(text string) func(reply) bool { return func(r reply) bool { return r.text == text } }

// logTail returns the last five lines of the server's output.
func (p *process) logTail() string {
	text, err := os.ReadFile(p.log)
	if err != nil {
		return err.Error()
	}
	lines := strings.Split(strings.TrimSpace(string(text)), "\n")
	return strings.Join(lines[max(0, len(lines)-5):], "\n")
}

// The ports are below the ephemeral range, so the kernel cannot give one to another socket before a server
// listens on it.
const (
	mainPorts  = 24_000 // the first of freeAddr
	sparePorts = mainPorts + portCount
	portCount  = 1000
)

// freeAddr returns a loopback address with a currently unused port, for the main address of a server.
func freeAddr() (string, error) {
	return firstFree(func() int { return mainPorts + rand.IntN(portCount) })
}

// spareAddr is freeAddr for all other addresses. It takes the ports in turn, so it does not repeat one that was
// given to a server that does not listen yet.
func (b *bench) spareAddr() (string, error) {
	return firstFree(func() int {
		b.spares++
		return sparePorts + (os.Getpid()+b.spares)%portCount
	})
}

func firstFree(nextPort func() int) (addr string, err error) {
	const tries = 200
	for range tries {
		addr = "127.0.0.1:" + strconv.Itoa(nextPort())
		var l net.Listener
		if l, err = net.Listen("tcp", addr); err == nil {
			return addr, l.Close()
		}
	}
	return "", err
}
