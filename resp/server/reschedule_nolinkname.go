//go:build nolinkname

package server

import "runtime"

// reschedule lets other goroutines run, and starts a new time slice. This version needs only the public
// API of the runtime. It may move the event loop to another thread, which delays replies beside a busy process.
// It also takes more CPU under light traffic.
func reschedule() { runtime.Gosched() }
