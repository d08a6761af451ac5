//go:build unix

package system

import (
	"errors"
	"math"
	"os"
	"syscall"
)

// Socket errors, for errors.Is.
const (
	ErrAddrInUse   = syscall.EADDRINUSE
	ErrConnRefused = syscall.ECONNREFUSED
	ErrConnReset   = syscall.ECONNRESET
	ErrBrokenPipe  = syscall.EPIPE
)

// IsDiskFull reports whether err says that a disk, or the user's quota of it, has no space left.
func IsDiskFull(err error) bool {
	return errors.Is(err, syscall.ENOSPC) || errors.Is(err, syscall.EDQUOT)
}

// Lock locks f until it is closed or the process ends. It fails at once if the file is locked already.
func Lock(f *os.File) error {
	return syscall.Flock(int(f.Fd()), syscall.LOCK_EX|syscall.LOCK_NB)
}

// SyncDir makes the entries of a directory durable. Syncing a file does not sync its name.
func SyncDir(dir string) error {
	d, err := os.Open(dir)
	if err != nil {
		return err
	}
	return errors.Join(d.Sync(), d.Close())
}

// FileLimit returns how many files and sockets the process may open.
func FileLimit() int {
	var most syscall.Rlimit
	if syscall.Getrlimit(syscall.RLIMIT_NOFILE, &most) != nil {
		return math.MaxInt32
	}
	return int(min(most.Cur, math.MaxInt32))
}

// CPUSeconds returns the CPU time that the process has used, or zeros if it is unknown.
func CPUSeconds() (user, kernel float64) {
	var usage syscall.Rusage
	if syscall.Getrusage(syscall.RUSAGE_SELF, &usage) != nil {
		return 0, 0
	}
	seconds := func(t syscall.Timeval) float64 { return float64(t.Sec) + float64(t.Usec)/1e6 }
	return seconds(usage.Utime), seconds(usage.Stime)
}
