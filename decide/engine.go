package decide

import (
	"hash/maphash"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rlserver/rlserver/decide/owner"
	"github.com/rlserver/rlserver/limit"
	"github.com/rlserver/rlserver/policy"
	"github.com/rlserver/rlserver/report/top"
)

const (
	millisecond = int64(time.Millisecond)
	second      = int64(time.Second)
)

// Result is a decision and its origin.
type Result struct {
	limit.Decision

	Rule   *policy.Rule // the most restrictive policy, or else an exemption; nil for Allow, or if none matched
	Source Source
}

// Source is the origin of a decision. If a request uses several buckets, the highest
// value applies. The numbers are part of the RL.CHECK reply.
type Source uint8

// The sources of a decision.
const (
	SourceOwner       Source = 0
	SourceDenialCache Source = 1
	SourceFallback    Source = 2
)

// Engine makes the decisions of one node or gateway. It is safe for concurrent use.
type Engine struct {
	cfg               Config
	starting, loading startupStep
	denials           *denialCache // nil on a standalone node
	caution           *caution     // nil on a standalone node
	node              owner.Node   // its ID is also TakeID.By

	stocks *stocks // nil on a standalone node

	// What the fallback knows, and what it has allowed. The tables are nil on a standalone node.
	lastDenials  *bucketTable[denial]
	unpaid       *bucketTable[[]unpaid]
	unpaidIDs    atomic.Int64  // at least the number of IDs in unpaid; ChargeFallbacks counts them anew
	charging     chan struct{} // a semaphore for ChargeFallbacks
	denialSweeps atomic.Uint64

	counters        counters
	policyCounts    policyCounts
	tops            *top.Tables
	lastCharge      atomic.Uint64 // the last TakeID.N that was assigned
	correcting      atomic.Int64  // bytes; see beginCorrection
	shadowsInFlight atomic.Int64

	forwardedCalls sync.Pool // idle *ForwardedCall values
	blockingCalls  sync.Pool // idle *blockingCall values
	lastCaller     atomic.Int64
}

// New returns an Engine. The caller must have validated cfg.
func New(cfg Config) *Engine {
	seed := maphash.MakeSeed()
	if cfg.LacksCopy == nil {
		cfg.LacksCopy = func(uint16) bool { return false }
	}
	if cfg.Preloader == nil {
		cfg.Preloader = cfg.Store
	}
	e := &Engine{cfg: cfg, tops: top.New(seed)}
	e.node = owner.Node{
		ID:        maphash.String(seed, "engine") | 1,
		All:       cfg.Store,
		View:      e.Policies,
		LacksCopy: cfg.LacksCopy,
		Loaded:    e.Loaded,
		Forget:    e.forget,
	}
	e.policyCounts.seed = seed
	e.starting.pending, e.loading.pending = cfg.Starting, cfg.Loading
	if cfg.Forwarding != nil {
		e.denials = &denialCache{seed: maphash.MakeSeed()}
		e.caution = &caution{seed: maphash.MakeSeed()}
		e.lastDenials = newBucketTable[denial](nil)
		e.unpaid = newBucketTable(func(all *[]unpaid) { e.countDropped(*all) })
		e.charging = make(chan struct{}, 1)
		e.stocks = newStocks(e)
	}
	return e
}

// Config returns the argument of New.
func (e *Engine) Config() Config { return e.cfg }

// Top returns the tables of the buckets for which this node has answered most often.
func (e *Engine) Top() *top.Tables { return e.tops }

// Policies returns the policies as this node knows them.
func (e *Engine) Policies() *policy.View { return e.cfg.Policies.View() }

// Serves reports whether this node may decide for slot now.
func (e *Engine) Serves(slot uint16) bool {
	_, ok := e.cfg.Ownership.Serve(slot)
	return ok
}

// Ready returns ErrStarting, with the reason, until the node can decide, and while its policies are outdated or damaged.
func (e *Engine) Ready() error {
	if err := e.starting.check(); err != nil {
		return err
	}
	if e.cfg.Outdated == nil {
		return nil
	}
	if err := e.cfg.Outdated(); err != nil {
		return Errorf(ErrStarting, "%v", err)
	}
	return nil
}

// Loaded returns ErrStarting, with the reason, until the node has loaded all keys.
func (e *Engine) Loaded() error { return e.loading.check() }

// startupStep tracks whether a stage of the node's start, such as loading the keys, is complete.
// Once it is, pending is not called again.
type startupStep struct {
	pending func() error // returns why the stage is not complete, or nil; may itself be nil
	done    atomic.Bool
}

func (s *startupStep) check() error {
	if s.done.Load() {
		return nil
	}
	if s.pending != nil {
		if err := s.pending(); err != nil {
			return Errorf(ErrStarting, "%v: %v", ErrStarting, err)
		}
	}
	s.done.Store(true)
	return nil
}

// counted reports whether the statistics count req as a decision. They omit requests that charge
// nothing, and requests with END, which cannot be denied.
func counted(req *limit.Request) bool { return req.Charges() && !req.End }

// Unlimited returns the Decision.Allowed of a request that gets all its units.
func Unlimited(req limit.Request) int64 {
	if req.AtMost {
		return req.Cost
	}
	return 1
}

// unitsNeeded returns how many units a bucket must have to allow req.
func unitsNeeded(req limit.Request) int64 {
	if req.AtMost {
		return 1
	}
	return req.Cost
}
