//go:build nolinkname

package server

import "golang.org/x/sys/unix"

// restingEpollWait is the slower replacement for the function in rest_linux.go.
func restingEpollWait(fd int, events []unix.EpollEvent) (int, error) {
	return unix.EpollWait(fd, events, -1)
}
