package servertest

import (
	"errors"
	"net"
	"os"
	"os/exec"
	"syscall"
)

func diesWithParent(cmd *exec.Cmd) {
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
}

// stopListening frees the port of ln at once. Close does not while another test starts a process, which has a copy
// of each socket until it executes its program.
func stopListening(ln *net.TCPListener) error {
	raw, err := ln.SyscallConn()
	if err != nil {
		return err
	}
	var shutdownErr error
	err = raw.Control(func(fd uintptr) { shutdownErr = syscall.Shutdown(int(fd), syscall.SHUT_RD) })
	return errors.Join(err, shutdownErr)
}

// awaitSignal waits until p has stopped or exited if sig is SIGSTOP. Otherwise it returns at once.
func awaitSignal(p *os.Process, sig syscall.Signal) error {
	if sig != syscall.SIGSTOP {
		return nil
	}
	const (
		byPID   = 1                                                    // P_PID
		options = syscall.WSTOPPED | syscall.WEXITED | syscall.WNOWAIT // WNOWAIT leaves the exit status for Cmd.Wait
	)
	for {
		switch _, _, errno := syscall.Syscall6(syscall.SYS_WAITID, byPID, uintptr(p.Pid), 0, options, 0, 0); {
		case errno == 0:
			return nil
		case errors.Is(errno, syscall.ECHILD):
			return os.ErrProcessDone
		case !errors.Is(errno, syscall.EINTR):
			return errno
		}
	}
}
