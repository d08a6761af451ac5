// Package slotstore loads, saves, replicates and hands over the buckets of slots.
//
// A [Store] loads each slot from disk on first use. To recognize stale buckets, it records the slot
// version (the Raft log index of the last change of owner) under which they were charged. Four
// types build on it: [Persister] writes the buckets to disk, [Replication] keeps replicas up to
// date, [Handover] transfers whole slots to a new owner, and [Copies] returns them after a takeover.
// This package is not part of the API, and may change in any release.
package slotstore
