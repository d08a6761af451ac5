// Package ops holds the operator's functions. Each takes the caller, checks its rights, reads the latest
// state, logs what it changes, and returns an *Error or an error of the store. An entrance only parses a
// request, calls one of them, and formats the result.
//
// The functions that RESP needs do not block, because they run on an event loop. They call done once, from
// any goroutine and possibly before they return. Other callers use Wait.
package ops

import (
	"context"
	"fmt"
	"log/slog"
	"strings"

	"github.com/rlserver/rlserver/internal/format/backup"
	"github.com/rlserver/rlserver/internal/format/envoyconfig"
	"github.com/rlserver/rlserver/internal/history"
	"github.com/rlserver/rlserver/internal/ops/buckets"
	"github.com/rlserver/rlserver/internal/report/activity"
	"github.com/rlserver/rlserver/internal/report/bucketname"
	"github.com/rlserver/rlserver/internal/report/denylog"
	"github.com/rlserver/rlserver/limit"
	"github.com/rlserver/rlserver/policy"
)

// Policies is the replicated set of policies, as admin.Policies describes it.
type Policies interface {
	View() *policy.View
	Latest(done func(*policy.View, error)) // done may write to the store
	Set(p *policy.Policy, ifVersion *uint64, done func(version uint64, err error))
	Delete(name string, ifVersion *uint64, done func(existed bool, err error))
	Replace(set []*policy.Rule, keep bool, done func(err error))
	Bounds() limit.Bounds
}

// Stores holds the replicated data.
type Stores struct {
	Policies Policies
	Records  policy.RecordStore
	Domains  envoyconfig.Store
}

// Explained is what one policy would do with a request.
type Explained = buckets.Explained

// Clients reaches the buckets of a client on all nodes, as buckets.Service does.
type Clients interface {
	Explain(ctx context.Context, about *policy.Request) ([]Explained, error)
	ResetClient(ctx context.Context, about *policy.Request) (int64, error)
}

// Core is what the functions work on. A program that assembles admin or commands itself may lack all
// but Now, Log and Activity, and its entrance then offers fewer functions.
type Core struct {
	Stores

	Now func() int64 // Unix nanoseconds
	Log *slog.Logger

	Signed    func(history.Origin) Stores // the stores whose writes the history attributes to an origin
	History   history.Store               // nil on a gateway
	NoteReset func(history.Origin, []history.Erased)

	Clients   Clients
	Buckets   bucketname.Store
	Backups   backup.Cluster
	Activity  func(done func(activity.Report)) // gathers the report of all nodes
	ListUsage func(ctx context.Context, name, from string) (activity.UsagePage, error)
	// ListPrevious is ListUsage for the buckets that have a previous window.
	ListPrevious func(ctx context.Context, name, from string) (activity.UsagePage, error)

	// Missing returns the slots without a copy, as far as this node knows.
	Missing func() activity.Missing
	// CheckedBackups is Backups with steps that fail unless check succeeds.
	CheckedBackups func(check func() error) backup.Cluster

	// NoteBackup sets LastBackup to now, in Unix seconds. It is 0 before. Both are nil on a gateway.
	NoteBackup func()
	LastBackup func() uint64

	// NodeChanges has the changes of members that the admin server offers, by the verbs of their commands.
	NodeChanges map[string]NodeChange

	// Denials searches the logs of all nodes but those in skip, and names the nodes that do not answer.
	Denials func(ids []denylog.ID, skip []string) (_ []denylog.Run, missing []string)

	// The admin server sets these for the functions that only it offers.
	Ready    func() error // why the node cannot serve requests
	ReadOnly func() error // why the node can neither block nor reset
}

// View returns this node's policies and records, which may lag behind the cluster.
func (c *Core) View() *policy.View {
	if c.Policies == nil {
		return &policy.View{}
	}
	return c.Policies.View()
}

// CatchUp passes done the latest policies, or else this node's. It is for functions that need no leader.
func (c *Core) CatchUp(done func(*policy.View, error)) {
	if c.Policies == nil {
		done(c.View(), nil)
		return
	}
	c.Policies.Latest(func(view *policy.View, err error) {
		if err != nil {
			view = c.View()
		}
		done(view, nil)
	})
}

// domain returns the Envoy domain that a name such as envoy:shop stands for, or nil.
func (c *Core) domain(view *policy.View, name string) *envoyconfig.Domain {
	domain, ok := strings.CutPrefix(name, envoyconfig.NamePrefix)
	if !ok || c.Domains == nil || view.Get(name) != nil {
		return nil
	}
	return c.Domains.View().Get(domain)
}

// Report returns the report of all nodes, which is empty if ctx ends first.
func (c *Core) Report(ctx context.Context) activity.Report {
	report, _ := Wait(ctx, func(done func(activity.Report, error)) {
		c.Activity(func(r activity.Report) { done(r, nil) })
	})
	return report
}

// Wait calls a function that does not block, and returns its result. If ctx ends first, the error wraps
// policy.ErrOutcomeUnknown.
func Wait[T any](ctx context.Context, begin func(done func(T, error))) (none T, _ error) {
	var result T
	ended := make(chan error, 1)
	begin(func(value T, err error) {
		result = value
		ended <- err
	})
	select {
	case err := <-ended:
		return result, err
	case <-ctx.Done():
		return none, fmt.Errorf("%w: %w", policy.ErrOutcomeUnknown, ctx.Err())
	}
}

// finish is Wait for a function without a result.
func finish(ctx context.Context, begin func(done func(error))) error {
	_, err := Wait(ctx, func(done func(struct{}, error)) { begin(func(err error) { done(struct{}{}, err) }) })
	return err
}
