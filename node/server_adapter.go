package node

import (
	"crypto/rand"
	"encoding/hex"
	"os"
	"runtime"
	"runtime/metrics"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rlserver/rlserver/commands"
	"github.com/rlserver/rlserver/internal/base/system"
	"github.com/rlserver/rlserver/node/config"
	"github.com/rlserver/rlserver/resp"
	"github.com/rlserver/rlserver/resp/server"
)

// serverAdapter adapts a Node to commands.Server.
type serverAdapter struct {
	node  *Node
	runID string

	mu sync.Mutex // guards the settings that CONFIG SET changes

	tuning atomic.Pointer[server.Tuning] // HTTP and gRPC requests read their timeouts here, without mu
}

func newServerAdapter(n *Node) *serverAdapter {
	id := make([]byte, 20)
	_, _ = rand.Read(id) // rand.Read never fails
	s := &serverAdapter{node: n, runID: hex.EncodeToString(id)}
	tuning := n.cfg.Tuning()
	s.tuning.Store(&tuning)
	return s
}

// Describe implements commands.Server. The PID and the heap, RSS and CPU figures are those of the whole process.
func (s *serverAdapter) Describe() commands.ServerInfo {
	sockets, buckets := s.node.sockets.Stats(), s.node.buckets.Stats()
	user, system := system.CPUSeconds()
	return commands.ServerInfo{
		Version:   s.node.opts.Version,
		Node:      s.node.cfg.NodeName,
		RunID:     s.runID,
		Addr:      s.node.Addr(),
		OS:        runtime.GOOS + " " + runtime.GOARCH,
		PID:       os.Getpid(),
		StartedAt: s.node.clock.Started(),

		Clients: sockets.Clients, MaxClients: int64(s.tuning.Load().MaxClients),
		Accepted: sockets.Accepted, Refused: sockets.Refused,
		BytesRead: sockets.BytesRead, BytesWritten: sockets.BytesWritten,
		MemoryHeap: runtimeBytes("/memory/classes/heap/objects:bytes"), MemoryRSS: rssBytes(),
		MemoryBuckets: buckets.MemoryBytes, MemoryLimit: buckets.MaxMemory,
		CPUUser: user, CPUSystem: system,
		Specs:   buckets.Specs,
		Evicted: buckets.EvictedFull + buckets.EvictedNotFull + buckets.EvictedCopies, EvictedUsed: buckets.EvictedNotFull,
		Swept:       buckets.Swept,
		Conversions: buckets.Conversions,
	}
}

// Clients implements commands.Server.
func (s *serverAdapter) Clients() []resp.ClientInfo { return s.node.sockets.Clients() }

// Kill implements commands.Server.
func (s *serverAdapter) Kill(match func(resp.ClientInfo) bool) int { return s.node.sockets.Kill(match) }

// Shutdown implements commands.Server.
func (s *serverAdapter) Shutdown() { s.node.Stop() }

// Settings implements commands.Server.
func (s *serverAdapter) Settings() []commands.Setting {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.node.cfg.Settings(s.node.Addr())
}

// Set implements commands.Server.
func (s *serverAdapter) Set(name, value string) (known bool, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.node.cfg.Tune(name, value, config.Tuner{Buckets: s.node.buckets, SetTuning: s.setTuning})
}

func (s *serverAdapter) setTuning(tuning server.Tuning) error {
	if err := s.node.sockets.Tune(tuning); err != nil {
		return err
	}
	s.tuning.Store(&tuning)
	return nil
}

func (s *serverAdapter) drainTimeout() time.Duration {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.node.cfg.DrainTimeout
}

// cores is the number of cores that the process may use.
var cores = min(runtime.GOMAXPROCS(0), runtime.NumCPU()) //nolint:gochecknoglobals // main raises GOMAXPROCS for the event loops

func cpuTime() time.Duration {
	user, kernel := system.CPUSeconds()
	return time.Duration((user + kernel) * float64(time.Second))
}

// runtimeBytes returns a metric of the Go runtime.
func runtimeBytes(name string) int64 {
	sample := []metrics.Sample{{Name: name}}
	metrics.Read(sample)
	return int64(sample[0].Value.Uint64())
}

// rssBytes returns the resident memory of the process. Without /proc, it returns the
// memory that the Go runtime has mapped.
func rssBytes() int64 {
	status, _ := os.ReadFile("/proc/self/statm")
	if fields := strings.Fields(string(status)); len(fields) > 1 {
		if pages, err := strconv.ParseInt(fields[1], 10, 64); err == nil {
			return pages * int64(os.Getpagesize())
		}
	}
	return runtimeBytes("/memory/classes/total:bytes")
}
