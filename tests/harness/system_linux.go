package harness

import (
	"fmt"
	"os"

	"golang.org/x/sys/unix"
)

func newNetworkNamespace() error { return unix.Unshare(unix.CLONE_NEWNET) }

func enterNetworkNamespace(file *os.File) error { return unix.Setns(int(file.Fd()), unix.CLONE_NEWNET) }

func mountTmpfs(dir string, bytes int) error {
	return unix.Mount("tmpfs", dir, "tmpfs", 0, fmt.Sprintf("size=%d", bytes))
}

// boottime returns the nanoseconds since the host booted. All processes share this clock, so the
// times that different nodes record can be compared.
func boottime() int64 {
	var t unix.Timespec
	if err := unix.ClockGettime(unix.CLOCK_BOOTTIME, &t); err != nil {
		panic(err)
	}
	return t.Nano()
}
