package commands

import "github.com/rlserver/rlserver/resp"

// Server gives commands access to the server, its connections and its settings.
type Server interface {
	// Describe returns the identity and the statistics of the server.
	Describe() ServerInfo
	// Clients describes every client connection.
	Clients() []resp.ClientInfo
	// Kill closes the client connections for which match is true, and returns their number.
	Kill(match func(resp.ClientInfo) bool) int
	// Settings returns the settings for CONFIG GET, without secrets.
	Settings() []Setting
	// Set changes a setting. known is false if it does not exist or cannot change at run time.
	Set(name, value string) (known bool, err error)
	// Shutdown begins a graceful stop of the server, as SIGTERM does.
	Shutdown()
}

// Setting is a configuration name and its value.
type Setting struct{ Name, Value string }

// ServerInfo holds the facts about the server and its process that INFO shows.
type ServerInfo struct {
	Version   string // the version of rlserver
	Node      string
	RunID     string // 40 hex digits, new at each start
	Addr      string // host:port on which Redis clients are served
	OS        string
	PID       int
	StartedAt int64 // Unix nanoseconds

	Clients, MaxClients         int64
	Accepted, Refused           int64
	BytesRead, BytesWritten     int64
	MemoryHeap, MemoryRSS       int64 // bytes that the process uses
	MemoryBuckets, MemoryLimit  int64 // bytes that buckets use, and their maximum
	CPUUser, CPUSystem          float64
	Goroutines                  int64
	Specs                       int64 // number of distinct limit specs in use
	Evicted, EvictedUsed, Swept int64 // deleted buckets; EvictedUsed counts evictions of non-full ones
	Conversions                 int64 // buckets converted to a changed limit or algorithm
}
