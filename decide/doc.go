// Package decide decides whether a request is allowed, whichever node owns its buckets, and in whichever
// protocol it has arrived. Only the owner of a bucket knows its count. So this package finds the owner, asks
// it as seldom as it can, and answers without it if it must.
//
// # An example
//
// A cluster has the nodes A and B. A client may use 10 units an hour, and B owns the slot of its bucket.
//
//  1. B gets a request with a cost of 6. It decides in its own store (allow.go, check.go), and 4 units remain.
//     Right before it replies, it confirms that it still has its lease and the slot (confirm.go). Otherwise
//     a new owner could allow the same units again.
//  2. A gets a request with a cost of 1. It forwards that (check_remote.go, owner_request.go), and B
//     decides (forward_server.go). 3 units remain.
//  3. A gets a request with a cost of 4, which B denies. If the client repeats it at once, A's denial cache
//     answers (denial_cache.go), so a flood does not reach B. A cached denial lasts for at most a second.
//  4. B stops answering, and a second client with the same limit and owner asks A for 2 units. The fallback
//     decides (fallback.go). As one of two nodes, A allows a share of 5, of which 3 remain. It notes the
//     2 units as unpaid (fallback_unpaid.go).
//  5. B answers again, and [Engine.ChargeFallbacks] sends it the unpaid units. The second
//     client has 8 left, as if B had decided.
//
// [Result.Source] tells which of the three has answered: the owner, the denial cache or the fallback.
//
// # Further paths
//
// A check can have buckets on several owners, which all charge it or none does (check_parts.go). Right after a
// cached denial expires, a request may wait for the reply to another one (gate.go). A bucket of a policy with
// PREFETCH needs no owner while this node has a stock of its units (stocks.go).
//
// # Entry points
//
// [Engine.Allow] and [Engine.Check] block until they have a confirmed result. They run on a [Pipeline], which
// never waits for another node, so the RESP server can run many commands in one batch.
// [Engine.ChargeEach] and [Engine.ChargeAll] decide the descriptors of an Envoy call.
// [Engine.Ask] and [Pipeline.Ask] take all other work to the owners, as the operations of package owner.
//
// All times are Unix nanoseconds, and all durations are nanoseconds, unless a name
// ends in MS. DESIGN.md lists the invariants.
//
// This package is not part of the API, and may change in any release.
package decide
