// Package cluster connects a server to an rlserver cluster.
//
// A [Node] is a member. It creates or joins a cluster, sends writes to the Raft leader, and holds
// the lease that lets it serve its hash slots. It also replicates its slots and hands them over to
// other members. A [Gateway] owns no slots and only receives the cluster's state. Both forward
// client requests to the owner of each slot.
// This package is not part of the API, and may change in any release.
package cluster
