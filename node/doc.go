// Package node assembles, starts and stops one standalone node, cluster member or gateway.
//
// [Start] opens the listeners and the data directory. [Node.WaitReady] waits until the
// node can decide, and [Node.Close] drains it and releases everything.
//
// A node changes no process-wide setting, so several can run in one process. The
// rlserver command tunes the Go runtime through [Hooks].
// This package is not part of the API, and may change in any release.
package node
