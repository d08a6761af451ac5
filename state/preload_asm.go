//go:build amd64 || arm64

package state

// fetch issues a prefetch instruction for each address.
//
//go:noescape
func fetch(addresses []uintptr)
