//go:build !linux

package servertest

import (
	"net"
	"os"
	"os/exec"
	"syscall"
)

// diesWithParent does nothing on systems other than Linux, so a child process keeps running if the
// test binary is killed.
func diesWithParent(*exec.Cmd) {}

// stopListening does nothing on systems other than Linux.
func stopListening(*net.TCPListener) error { return nil }

// awaitSignal does not wait on systems other than Linux.
func awaitSignal(*os.Process, syscall.Signal) error { return nil }
