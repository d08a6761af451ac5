package yield

import (
	"os"
	"runtime"

	"golang.org/x/sys/unix"
)

// ToSockets returns after the Go runtime has found the sockets that are ready now. A processor looks for them
// once it has no other goroutine to run, which runtime.Gosched never brings about. So ToSockets waits for a
// descriptor of its own, which becomes ready after those sockets.
func ToSockets() {
	fd, err := unix.Eventfd(0, unix.EFD_CLOEXEC|unix.EFD_NONBLOCK)
	if err != nil {
		runtime.Gosched()
		return
	}
	file := os.NewFile(uintptr(fd), "eventfd")
	defer func() { _ = file.Close() }() // it has no data to lose
	raw, _ := file.SyscallConn()        // fails only for a nil file
	written := false
	_ = raw.Read(func(uintptr) (done bool) { // an error only ends the wait early
		if written {
			return true
		}
		written = true
		_, err := unix.Write(fd, []byte{7: 1})
		return err != nil
	})
}
