package decide

import (
	"github.com/rlserver/rlserver/internal/format/envoyconfig"
	"github.com/rlserver/rlserver/internal/report/denylog"
	"github.com/rlserver/rlserver/limit"
	"github.com/rlserver/rlserver/policy"
	"github.com/rlserver/rlserver/state"
)

// Config holds the dependencies of an Engine. All of them must be safe for
// concurrent use.
//
// Questions, Ownership, KeyStore and PolicyOps are part of the ports of package commands, which
// other programs implement. Their methods therefore cannot change.
type Config struct {
	Keys      KeyStore
	Ownership Ownership
	Clock     func() int64
	After     func(delay int64, do func()) // calls do after the delay
	Bounds    limit.Bounds
	MaxKey    int // maximum bytes of a key, client, tier or attribute value

	// The remaining fields may be nil.

	Policies      interface{ View() *policy.View }
	PolicyBuckets PolicyStore             // required with Policies
	Scanner       PolicyScanner           // lists PolicyBuckets, for ListUsage
	Inspector     Inspector               // for InspectBucket
	Domains       func() *envoyconfig.Set // Envoy's domains; needs Scanner
	DenialLog     *denylog.Log
	Forwarding    *Forwarding            // nil on a standalone node
	Disk          interface{ Durable() } // Durable waits for the disk if --sync is always

	// Starting returns why the node cannot decide yet, and Loading why it has not
	// loaded all keys yet. Neither is called again after it has returned nil.
	Starting, Loading func() error
	// Outdated returns why the node must not decide now, although it has started. It is called for each request.
	Outdated func() error

	// EnableIDs is called before each request with an ID. If it fails, the request is refused.
	EnableIDs func() error
	// CheckOnce is the same for a request with ONCE.
	CheckOnce func() error

	// LacksCopy reports whether a slot is served without its earlier counts, because they are on nodes that
	// have failed. Except on the owner, it is also true for a moment after any takeover. No decision calls it.
	LacksCopy func(slot uint16) bool

	// Safeguard precedes a reset. Its result, unless it is nil, waits until no failure can undo the reset in some slots.
	Safeguard func() func(slots []uint16, done func(error))

	// OnFallback is called whenever the fallback mode replaces a decision of a bucket's owner.
	// cause is why the owner's decision is missing.
	OnFallback func(mode policy.OnError, cause error)
	// OnPolicy is called with each answer that counts for a policy, a shadow policy or an exemption.
	OnPolicy func(rule *policy.Rule, denied bool)
	// OnConfirmed is called with the duration of a blocking method that used n of this
	// node's buckets. lane is an arbitrary number for choosing a counter shard.
	OnConfirmed func(lane, duration int64, n int)
}

// Forwarding configures how a cluster node or a gateway sends requests to the nodes that own their
// buckets, and how it decides if such a node does not answer.
type Forwarding struct {
	Forwarder  Forwarder
	InHandover func(slot uint16) bool // whether slot is moving to a new owner; nil if slots never move

	OnError      policy.OnError // the fallback mode, unless a policy has its own
	FallbackKeys KeyOps         // the buckets of policy.OnErrorLocal
	Nodes        func() int64   // number of nodes by which OnErrorLocal divides a limit

	// Both are nil on a gateway.
	Copies  CopyStore
	HasCopy func(slot uint16) bool // whether Copies has the buckets of a slot
}

func (f *Forwarding) hasCopy(slot uint16) bool { return f.HasCopy != nil && f.HasCopy(slot) }

// CopyStore is what the fallback needs of the buckets that this node owns or replicates; see state.Store.
type CopyStore interface {
	PeekCopy(bucket *policy.Ask, ofPolicy bool, req limit.Request, now int64) limit.Decision
	Add(slot uint16, r *state.Record, now int64) error
}

// Forwarder sends requests to the owners of their slots, without waiting.
type Forwarder interface {
	Ask(Questions)
}

// Questions is a set of forwarded requests, with a callback for their replies.
type Questions interface {
	Len() int
	// Question returns request i and its slot. The bytes do not change until the
	// request is answered.
	Question(i int) (slot uint16, text []byte)
	// Answered is called once for each request within a bounded time, from any goroutine or from
	// within Ask. It must not keep answer. err wraps ErrNotExecuted (commands.ErrNotAsked) if the
	// request certainly had no effect; otherwise the outcome is unknown.
	Answered(i int, answer []byte, err error)
}

// Ownership reports for which slots this node may decide.
type Ownership interface {
	// Slot returns the hash slot of a key.
	Slot(key []byte) uint16
	// Serve returns the slot version, which changes with the slot's owner, and whether this node may
	// decide for the slot now.
	Serve(slot uint16) (version uint64, ok bool)
	// MayAnswer reports whether this node's lease, its time-limited right to serve its slots, is valid
	// now. It is called once just before replies are sent, and before Holds.
	MayAnswer() bool
	// Holds reports whether this node still owns slot with this slot version.
	Holds(slot uint16, version uint64) bool
	// Owner returns the name of the node that owns slot.
	Owner(slot uint16) string
}

// KeyOps changes the bucket of one key. An implementation retains a key only if it creates a bucket
// for it. Times are Unix nanoseconds.
type KeyOps interface {
	// Decide decides req with key's bucket and the limit in spec. A denial, a peek and cost 0
	// change nothing. After an error, nothing was decided or changed.
	Decide(key []byte, spec limit.Spec, req limit.Request, now int64) (limit.Decision, error)
	// Refund returns at most n units to key's bucket. found is false for an unknown or full key. An
	// error means that the bucket's algorithm does not support refunds.
	Refund(key []byte, n, now int64) (refunded, remaining int64, found bool, err error)
	// Reset makes key's bucket full. It returns false if the key was unknown or already full.
	Reset(key []byte, now int64) bool
}

// KeyStore holds the buckets of Allow.
type KeyStore interface {
	KeyOps
	// Expect preloads the buckets of keys into the CPU cache. The keys are only hints: they may
	// be arbitrary bytes, and are not retained.
	Expect(keys [][]byte)
	// NoteDenied adds n denials of key to the estimates of the most requested and most denied keys.
	// Another node has answered these requests from its denial cache.
	NoteDenied(key []byte, n, now int64)
}

// PolicyOps changes the buckets of policies. The methods work like those of KeyOps, but address a
// bucket by slot and key.
type PolicyOps interface {
	// DecideAll charges all buckets, or none if any of them denies. It writes each bucket's decision to
	// out, which must be as long as buckets. The buckets must be distinct, and ATMOST allows only one.
	// After an error, nothing was decided or changed. buckets and out are not retained.
	DecideAll(buckets []policy.Ask, req limit.Request, now int64, out []limit.Decision) (allowed bool, err error)
	RefundPolicy(slot uint16, key []byte, n, now int64) (refunded, remaining int64, found bool, err error)
	// ResetPolicy fills a bucket and ends its penalty. It reports whether that changed anything.
	ResetPolicy(bucket policy.Ask, now int64) bool
}

// PolicyStore holds the buckets of Check and of Envoy's descriptors.
type PolicyStore interface {
	PolicyOps
	// ExpectPolicies loads buckets into the CPU cache.
	ExpectPolicies(buckets []policy.Ask)
	// Take is DecideAll with a charge that GiveBack can undo for two seconds.
	Take(id state.TakeID, buckets []policy.Ask, req limit.Request, now int64, out []limit.Decision) (allowed bool, err error)
	// TakeEarly is Take if all buckets have ample room, and otherwise the peek req. It reports whether it has charged.
	TakeEarly(id state.TakeID, buckets []policy.Ask, req limit.Request, now int64, out []limit.Decision) (charged bool, err error)
	// GiveBack undoes the charge id on one bucket, and reports whether it could.
	GiveBack(id state.TakeID, slot uint16, key []byte, now int64) bool
}
