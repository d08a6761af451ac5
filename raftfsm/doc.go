// Package raftfsm replicates the cluster's policies, Envoy domains, members and slot owners with
// Raft. Buckets are not part of this state.
//
// FSM is the state machine: it applies each Command in the Raft log and publishes an immutable
// View. Node runs Raft on a cluster member. Follower keeps a read-only copy of the state on a
// gateway.
// This package is not part of the API, and may change in any release.
package raftfsm
