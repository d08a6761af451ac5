package node

import (
	"context"
	"net"
	"time"

	"github.com/rlserver/rlserver/cluster"
	"github.com/rlserver/rlserver/snapshot"
)

// Platform provides clocks, files and sockets, so that tests can replace them. A nil field
// gets its value from SystemPlatform.
type Platform struct {
	Now      func() time.Time     // must include a monotonic reading, as time.Now does
	Date     func() int64         // the system's date in Unix nanoseconds; nil means that of Now
	Boottime func() int64         // the clock for leases, in nanoseconds
	CPU      func() time.Duration // the CPU time that the process has used
	Serving  *cluster.Serving     // lets tests observe when the node may serve each slot
	Storing  func()               // called before each write to the Raft log
	Files    func(dir string) snapshot.FS
	Listen   func(ctx context.Context, network, addr string) (net.Listener, error)
	Dial     func(ctx context.Context, network, addr string) (net.Conn, error)

	// ForwardTimeout is cluster.Config.ForwardTimeout. Tests in real time raise it, because a busy
	// machine can delay a reply for longer than the default.
	ForwardTimeout time.Duration
}

// SystemPlatform returns the clocks, files and sockets of the operating system.
func SystemPlatform() Platform { return Platform{}.withDefaults() }

func (p Platform) withDefaults() Platform {
	if p.Now == nil {
		p.Now = time.Now
	}
	if p.Boottime == nil {
		p.Boottime = newBoottime()
	}
	if p.CPU == nil {
		p.CPU = cpuTime
	}
	if p.Files == nil {
		p.Files = func(dir string) snapshot.FS { return snapshot.Dir(dir) }
	}
	if p.Listen == nil {
		p.Listen = new(net.ListenConfig).Listen
	}
	if p.Dial == nil {
		p.Dial = new(net.Dialer).DialContext
	}
	return p
}
