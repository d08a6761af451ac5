// Package decide decides whether a request is allowed, whichever node owns its
// buckets. It is independent of the protocol that the request arrived in.
//
// There is one implementation with two entry points. [Engine.Allow] and
// [Engine.Check] block until they have a confirmed result. A [Pipeline] never waits
// for another node, so the RESP server can run many commands in one batch.
//
// [Engine.ChargeEach] and [Engine.ChargeAll] decide the descriptors of an Envoy call.
// [Engine.Ask] and [Pipeline.Ask] take all other work to the owners, as the operations of package owner.
//
// A request takes these steps:
//
//  1. If this node owns the buckets, it decides (allow.go, check.go).
//  2. If the owner denied such a request recently, the denial cache answers
//     (denial_cache.go). Right after a cached denial expires, the request may wait
//     at a gate (gate.go). A bucket of a policy with PREFETCH needs no owner while
//     this node has a stock of its units (check_stock.go, stocks.go).
//  3. Otherwise the node forwards the request (check_remote.go, owner_request.go),
//     and the owner decides (forward_server.go). Several owners are asked at
//     once (check_parts.go).
//  4. If the owner does not answer, the fallback decides (fallback.go), and the
//     owner is charged later (fallback_charge.go).
//  5. Before a reply is sent, the node confirms that it still owns the slots that it
//     used (confirm.go). Otherwise two owners could allow the same units.
//
// All times are Unix nanoseconds, and all durations are nanoseconds, unless a name
// ends in MS. DESIGN.md lists the invariants.
package decide
