//go:build !linux

package system

import (
	"errors"
	"os"
)

// Allocate would reserve disk space for a file. It needs Linux.
func Allocate(*os.File, int64) (allocated int64, err error) { return 0, errors.ErrUnsupported }
