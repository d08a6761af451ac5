package system

import (
	"errors"
	"os"

	"golang.org/x/sys/windows"
)

// Socket errors, for errors.Is. Windows never returns the constants of package syscall, such as EADDRINUSE.
const (
	ErrAddrInUse   = windows.WSAEADDRINUSE
	ErrConnRefused = windows.WSAECONNREFUSED
	ErrConnReset   = windows.WSAECONNRESET
	ErrBrokenPipe  = windows.WSAECONNABORTED
)

// IsDiskFull reports whether err says that a disk, or the user's quota of it, has no space left.
func IsDiskFull(err error) bool {
	return errors.Is(err, windows.ERROR_DISK_FULL) || errors.Is(err, windows.ERROR_HANDLE_DISK_FULL)
}

// Lock locks f until it is closed or the process ends. It fails at once if the file is locked already.
func Lock(f *os.File) error {
	const flags = windows.LOCKFILE_EXCLUSIVE_LOCK | windows.LOCKFILE_FAIL_IMMEDIATELY
	// A lock also blocks reads of its range. Lock a byte far beyond the end, so that a backup can read the file.
	return windows.LockFileEx(windows.Handle(f.Fd()), flags, 0, 1, 0, &windows.Overlapped{OffsetHigh: 1})
}

// SyncDir makes the entries of a directory durable. It does nothing on file systems that cannot
// flush a directory, such as network shares.
func SyncDir(dir string) error {
	name, err := windows.UTF16PtrFromString(dir)
	if err != nil {
		return &os.PathError{Op: "open", Path: dir, Err: err}
	}
	// Flushing needs write or append access, which os.Open does not request. For a directory, append
	// access is the right to create subdirectories, which users have even in the root of a drive.
	const share = windows.FILE_SHARE_READ | windows.FILE_SHARE_WRITE | windows.FILE_SHARE_DELETE
	handle, err := windows.CreateFile(name, windows.FILE_APPEND_DATA, share, nil, windows.OPEN_EXISTING, windows.FILE_FLAG_BACKUP_SEMANTICS, 0)
	if err != nil {
		return &os.PathError{Op: "open", Path: dir, Err: err}
	}
	d := os.NewFile(uintptr(handle), dir)
	if err = d.Sync(); errors.Is(err, windows.ERROR_INVALID_FUNCTION) || errors.Is(err, errors.ErrUnsupported) {
		err = nil
	}
	return errors.Join(err, d.Close())
}

// FileLimit returns how many files and sockets the process may open. The limit is fixed on Windows.
func FileLimit() int { return 1 << 24 }

// CPUSeconds returns the CPU time that the process has used, or zeros if it is unknown.
func CPUSeconds() (user, kernel float64) {
	var created, exited, inKernel, inUser windows.Filetime
	if windows.GetProcessTimes(windows.CurrentProcess(), &created, &exited, &inKernel, &inUser) != nil {
		return 0, 0
	}
	// A Filetime counts in steps of 100 ns.
	seconds := func(t windows.Filetime) float64 {
		return float64(uint64(t.HighDateTime)<<32|uint64(t.LowDateTime)) / 1e7
	}
	return seconds(inUser), seconds(inKernel)
}
