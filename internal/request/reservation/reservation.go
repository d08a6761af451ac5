// Package reservation renews and ends the reservations of the Go client and of the embedded server.
// It decides when a call is made. A Target makes the call.
//
// A change needs a row in TestBackgroundCalls of the root package.
package reservation

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/rlserver/rlserver/internal/base/background"
)

// DefaultMaxHold is the Group.MaxHold for a user who sets none.
const DefaultMaxHold = 24 * time.Hour

// Group holds what the reservations of one client or server share. It must not be copied.
type Group struct {
	Tasks *background.Group // runs the renewals and retries

	MaxHold time.Duration // how long a reservation is renewed
	// ReportAtMaxHold reports TooOld as soon as MaxHold has passed, instead of when a renewal is due.
	ReportAtMaxHold bool

	RenewRetryPause time.Duration        // longest pause after a failed renewal
	EndRetryPause   func() time.Duration // pause after a failed END, the call that ends a reservation
	Retriable       func(error) bool     // whether a failed END can succeed if it is repeated

	ending atomic.Int32 // number of reservations whose END is being retried
}

// Target makes the calls of one reservation. C holds the costs of a call, and D is a decision.
// A Target must not refer to its Hold, which could then never be garbage collected.
type Target[C, D any] interface {
	// Lease returns the shortest time after which a bucket drops the reservation if it is not
	// renewed. One goroutine calls Lease and Renew in turn.
	Lease(ctx context.Context) time.Duration
	// Renew repeats the request with the same ID and costs. A denial is an error.
	Renew(ctx context.Context) error
	// Settle ends the reservation with its final costs. It is called at most once, and may call RetryEnd.
	Settle(ctx context.Context, final C) (D, error)
	// SendEnd makes one attempt to end the reservation.
	SendEnd(ctx context.Context, final C) error
	// Report tells the user about a failure in the background.
	Report(failure Failure, cause error)
}

// Failure is a kind of failure in the background.
type Failure uint8

// The failures. TooOld and Abandoned have no cause.
const (
	RenewFailed Failure = iota // reported once for consecutive failures
	TooOld                     // the renewals stopped because of Group.MaxHold
	Abandoned                  // the Hold was garbage collected without End, so its estimate stays charged
	EndFailed                  // the retries of END did not succeed
	NoRoom                     // END is not retried, because too many others are
)
