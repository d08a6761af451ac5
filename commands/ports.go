package commands

import (
	"github.com/rlserver/rlserver/internal/decide"
	"github.com/rlserver/rlserver/internal/owner"
	"github.com/rlserver/rlserver/resp"
	"github.com/rlserver/rlserver/state"
)

// Keyed holds the operations on the bucket of one key. An implementation retains a key only if it
// creates a bucket for it. Times are Unix nanoseconds.
type Keyed interface {
	owner.KeyOps // Decide, Refund and Reset
	// Inspect describes key's bucket. It returns false if the key is unknown or full.
	Inspect(key []byte, now int64) (BucketInfo, bool)
	// FullIn returns the nanoseconds until key's bucket is full, or false if it is already full.
	FullIn(key []byte, now int64) (int64, bool)
}

// Held gives one goroutine exclusive access to the keys of locked slots, until Release.
type Held interface {
	Keyed
	Release()
}

// Buckets is the store of buckets. It must be safe for concurrent use.
type Buckets interface {
	Keyed
	owner.KeyStore // Expect and NoteDenied
	// Hold locks slots for a transaction. It blocks until they are free.
	Hold(slots []uint16) Held
	// Len returns the number of keys, including full keys that are not yet swept.
	Len() int64
	// Scan visits about count keys from cursor on, and returns the next
	// cursor, 0 at the end. The key is valid only during the visit.
	Scan(cursor uint64, count int, now int64, visit func(key []byte)) uint64
	// CountInSlot counts the keys of one hash slot, and KeysInSlot visits up to n of them.
	CountInSlot(slot uint16) int
	KeysInSlot(slot uint16, n int, now int64, visit func(key []byte))
	// Flush drops every key and returns how many there were.
	Flush() int64
	// TopAsked and TopDenied estimate the n keys that recently had the most requests and the most
	// denials, highest first.
	TopAsked(n int, now int64) []TopKey
	TopDenied(n int, now int64) []TopKey
}

// BucketInfo describes one bucket.
type BucketInfo state.Info

// TopKey is a key and its estimated count in the reply to RL.TOP.
type TopKey state.TopKey

// Ownership reports for which slots this node may decide.
type Ownership decide.Ownership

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
