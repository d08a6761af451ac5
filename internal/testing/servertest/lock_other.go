//go:build !unix

package servertest

import "os"

// lockFile does nothing, so that the packages of unit tests compile. The tests of processes need Unix.
func lockFile(*os.File) error { return nil }
