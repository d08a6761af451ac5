// Package votes chooses the next change of a cluster's Raft voters. It is a pure function of what
// the leader knows, so that the lease simulator can run it. The caller decides when a change is
// safe.
//
// A change needs a table test, and must pass the simulator in cluster/lease.
package votes
