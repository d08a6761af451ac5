package system

import (
	"os"
	"syscall"
)

// Allocate reserves disk space for the first size bytes of f, without changing its length or content.
// It returns how many bytes of the disk f has afterwards, also with an error.
func Allocate(f *os.File, size int64) (allocated int64, err error) {
	const keepSize = 1 // FALLOC_FL_KEEP_SIZE
	for err = syscall.EINTR; err == syscall.EINTR; {
		err = syscall.Fallocate(int(f.Fd()), keepSize, 0, size)
	}
	if err == nil {
		return size, nil
	}
	var stat syscall.Stat_t
	_ = syscall.Fstat(int(f.Fd()), &stat) // if it fails, nothing counts as allocated
	return stat.Blocks * 512, err
}
