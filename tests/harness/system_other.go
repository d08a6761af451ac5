//go:build !linux

package harness

import (
	"errors"
	"os"
)

func newNetworkNamespace() error { return errors.ErrUnsupported }

func enterNetworkNamespace(*os.File) error { return errors.ErrUnsupported }

func mountTmpfs(string, int) error { return errors.ErrUnsupported }

// boottime returns 0, because servers share a clock only on Linux.
func boottime() int64 { return 0 }
