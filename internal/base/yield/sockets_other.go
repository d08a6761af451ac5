//go:build !linux

package yield

import "runtime"

// ToSockets yields only to the goroutines that can run already.
func ToSockets() { runtime.Gosched() }
