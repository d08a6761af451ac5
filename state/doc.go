// Package state stores a node's rate limit buckets in memory. Package limit calculates each decision. This package finds
// the bucket, locks it, stores the result, bounds the memory, and tells the journal and the replicas what has changed.
//
// # The life of a bucket
//
// The key "user:42" may use 10 units a minute, so one unit returns every 6 seconds. A bucket that has all its units is
// full, and a full bucket need not be stored. So the store begins with nothing, and the key has 10 units.
// The package's example runs the following steps.
//
// At second 0, a request asks Decide for 4 units. The key belongs to slot 15880 of 16,384, as in Redis Cluster. Each slot
// has its own lock, its own memory for entries, and a B-tree that finds them. Decide locks the slot, finds no entry, and
// so decides on a full bucket:
//
//	allowed, 6 units remain, full again in 24 s
//
// The bucket is no longer full, so it gets an entry. That counts as 200 bytes towards Config.MaxMemory: 72 for the entry
// with its key, and 128 for the spec, which all keys with this limit share. If those bytes were not free, the [Evictor]
// would first delete the buckets whose loss matters least.
//
// At second 3, a request asks for 8 units. Nothing has touched the entry meanwhile: the refill is calculated from the
// time that the caller passes. The bucket has 6.5 units, and the missing 1.5 take 9 seconds:
//
//	denied, retry in 9 s
//
// This denial writes nothing. Only the charge has marked the entry as changed, with one bit for the journal and one for
// the replica. There is no queue of changes, so a reader that is slow gets only the latest state.
//
// Also at second 3, the replication calls [Changes.Changed] for the slot. It gets one [Record], and the replica's bit is
// cleared, so a second call gets none. Another node passes the record to [Store.Install], and then has the same 6 whole units.
//
// At second 24, the bucket is full. Its entry stays for Config.SweepIdle after the last charge, 60 seconds by default,
// because a key that was just used will probably return. So [Store.Sweep] deletes nothing at second 30, and deletes the
// entry at second 61. The store is back at 0 bytes. That changes no decision, and the replica is not told: its copy
// becomes full by itself.
//
// # Other buckets
//
// A bucket belongs either to an RL.ALLOW key, as above, or to a policy. A request may match several policies, and
// DecideAll charges all their buckets or none. A strict bucket belongs to a policy with ONLOSS empty: it is not evicted
// while in use, and it counts as empty after a data loss.
//
// A quota has more than one count: its previous window, for example, or what it had before a takeover. Each is an entry in
// the slot of the bucket. Package account has the rules for them, and [Accounts] applies these.
//
// # Using a Store
//
// Callers pass the time as non-negative Unix nanoseconds, and call Sweep regularly, because the store has no clock and
// starts no goroutine. A Store and its parts are safe for concurrent use, unless a method says otherwise. DESIGN.md
// lists the parts, the invariants and the locking rules.
//
// This package is not part of the API, and may change in any release.
package state
