package servertest

import (
	"errors"
	"os"
	"os/exec"
	"syscall"

	"golang.org/x/sys/unix"
)

func diesWithParent(cmd *exec.Cmd) {
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
}

// awaitSignal waits until p has stopped or exited if sig is SIGSTOP. Otherwise it returns at once.
func awaitSignal(p *os.Process, sig syscall.Signal) error {
	if sig != syscall.SIGSTOP {
		return nil
	}
	for {
		// WNOWAIT leaves the exit status for Cmd.Wait.
		switch err := unix.Waitid(unix.P_PID, p.Pid, new(unix.Siginfo), unix.WSTOPPED|unix.WEXITED|unix.WNOWAIT, nil); {
		case errors.Is(err, unix.ECHILD):
			return os.ErrProcessDone
		case !errors.Is(err, unix.EINTR):
			return err
		}
	}
}
