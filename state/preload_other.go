//go:build !amd64 && !arm64

package state

// fetch is a no-op on this architecture. Preloading is only an optimization.
func fetch([]uintptr) {}
