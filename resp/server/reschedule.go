//go:build !nolinkname

package server

import _ "unsafe" // for go:linkname

// reschedule lets the goroutines that wait for this processor run, and starts a new time slice. Unlike
// runtime.Gosched, it wakes no other thread. That thread would often take over the event loop, perhaps on
// a core that another process keeps busy, where the kernel lets it wait until the next tick.
//
// The runtime promises to keep this function: see go.dev/issue/67401. If a Go release refuses the
// link all the same, the build tag nolinkname selects reschedule_nolinkname.go.
//
//go:linkname reschedule runtime.goyield
func reschedule()
