package servertest

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"runtime"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"
)

// Process is a child process that is killed when the test that started it ends.
type Process struct {
	Cmd    *exec.Cmd
	Exited chan struct{} // closed when the process has exited and Err holds the result of Cmd.Wait
	Err    error
}

// Start starts a child process, which is killed when the test ends. On Linux, the child is also
// killed if the test binary dies. The atEnd functions run after the child has exited.
func Start(t *testing.T, cmd *exec.Cmd, atEnd ...func()) *Process {
	t.Helper()
	diesWithParent(cmd)
	p := &Process{Cmd: cmd, Exited: make(chan struct{})}
	started := make(chan error)
	go func() {
		// The kernel kills the child when the starting thread ends, so keep this thread until
		// the child has exited.
		runtime.LockOSThread()
		err := cmd.Start()
		started <- err
		if err == nil {
			p.Err = cmd.Wait()
			for _, do := range atEnd {
				do()
			}
		}
		close(p.Exited)
	}()
	if err := <-started; err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		_ = cmd.Process.Kill()
		<-p.Exited
	})
	return p
}

// Wait waits until the process has exited, and returns the error of exec.Cmd.Wait.
func (p *Process) Wait(t *testing.T) error {
	t.Helper()
	return p.waitWithin(t, Timeout)
}

func (p *Process) waitWithin(t *testing.T, bound time.Duration) error {
	t.Helper()
	select {
	case <-p.Exited:
		return p.Err
	case <-time.After(bound):
		t.Fatalf("%s still runs after %s", p.Cmd.Path, bound)
		return nil
	}
}

// Signal sends a signal to a child process. For SIGSTOP on Linux, it also waits until all threads of
// the process have stopped, because they can still answer requests until then.
func Signal(p *os.Process, sig syscall.Signal) error {
	if err := p.Signal(sig); err != nil {
		return err
	}
	return awaitSignal(p, sig)
}

// Result holds the output and the exit code of a program.
type Result struct {
	Stdout, Stderr string
	Exit           int
}

// Run runs a program and returns its output and exit code. It fails the test if the program has not
// exited after 30 seconds (Timeout).
func Run(t *testing.T, cmd *exec.Cmd) Result {
	t.Helper()
	return runWithin(t, Timeout, cmd)
}

// RunToEnd is like Run, but waits until the test's deadline. It is for a program whose time depends on the
// machine's speed, such as a compiler.
func RunToEnd(t *testing.T, cmd *exec.Cmd) Result {
	t.Helper()
	return runWithin(t, untilDeadline(t), cmd)
}

func runWithin(t *testing.T, bound time.Duration, cmd *exec.Cmd) Result {
	t.Helper()
	var stdout, stderr bytes.Buffer
	cmd.Stdout, cmd.Stderr, cmd.WaitDelay = &stdout, &stderr, time.Second
	p := Start(t, cmd)
	err := p.waitWithin(t, bound)
	if exit := (*exec.ExitError)(nil); err != nil && !errors.As(err, &exit) {
		t.Fatalf("%s: %v", cmd.Path, err)
	}
	return Result{stdout.String(), stderr.String(), cmd.ProcessState.ExitCode()}
}

// ranOnce maps each command of RunOnce to a function that returns its result.
var ranOnce sync.Map //nolint:gochecknoglobals // all tests of a package share it

// RunOnce runs a command in dir, and returns its trimmed stdout. A later call with the same arguments waits for
// the first and gets its result. It is for what many tests need, such as a build or the version of a library.
func RunOnce(dir string, command ...string) (string, error) {
	run, _ := ranOnce.LoadOrStore(fmt.Sprintf("%q %q", dir, command), sync.OnceValues(func() (string, error) {
		var stderr strings.Builder
		cmd := exec.Command(command[0], command[1:]...)
		cmd.Dir, cmd.Stderr = dir, &stderr
		out, err := cmd.Output()
		if err != nil {
			return "", fmt.Errorf("%q: %w\n%s", command, err, &stderr)
		}
		return strings.TrimSpace(string(out)), nil
	}))
	return run.(func() (string, error))()
}
