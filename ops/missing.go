package ops

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/rlserver/rlserver/internal/base/background"
	"github.com/rlserver/rlserver/ops/adminapi"
	"github.com/rlserver/rlserver/report/activity"
	"github.com/rlserver/rlserver/report/display"
	"github.com/rlserver/rlserver/snapshot/backup"
)

// A function waits this long for copies that running nodes are about to report, as after every takeover. It is
// below countTimeout and the page's time for a list.
const (
	copyPatience = 4 * time.Second
	copyPause    = 20 * time.Millisecond
)

// ErrInexact is part of the error of a function that was refused because slots have no copy.
var ErrInexact = errors.New("cannot be exact")

// exactness refuses a function that cannot be exact while slots have no copy.
type exactness struct {
	core       *Core
	what       string // as in "the backup"
	incomplete bool   // the caller wants to go ahead anyway
	warning    string // set if it has gone ahead while slots had no copy
}

func (c *Core) exactness(what string, incomplete bool) *exactness {
	return &exactness{core: c, what: what, incomplete: incomplete}
}

func describeMissing(m activity.Missing) string {
	const most = 20
	return fmt.Sprintf("the cluster has no copy of %s while it awaits %s",
		display.Plural(m.Slots, "slot"), display.Readable(display.List(m.Nodes, most)))
}

// check judges by this node's state at the moment. Its error is a Conflict.
func (e *exactness) check() error {
	m := e.core.Missing()
	if m.Slots == 0 {
		return nil
	}
	why := fmt.Errorf("%s, so %s %w", describeMissing(m), e.what, ErrInexact)
	if e.incomplete {
		e.warning = why.Error()
		return nil
	}
	return errorf(Conflict, "%w: start the awaited nodes, give their counts up with rlserver cluster remove, "+
		"or go ahead anyway with --%[2]s (%[2]s=true)", why, adminapi.IncompleteParameter)
}

// await is like check, but first waits for the copies that are on their way.
func (e *exactness) await(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, copyPatience)
	defer cancel()
	for !e.incomplete && e.core.Missing().Coming {
		if !background.Sleep(ctx, copyPause) {
			break
		}
	}
	return e.check()
}

// backups returns the way to the buckets on which every step is checked.
func (e *exactness) backups() backup.Cluster {
	if e.core.CheckedBackups == nil {
		return e.core.Backups
	}
	return e.core.CheckedBackups(e.check)
}

// addWarning records in the log that a change has gone ahead while slots had no copy.
func (a *attempt) addWarning(warning string) {
	if warning != "" {
		a.add("incomplete", warning)
	}
}

// page reads a page of a list, and again if there was a takeover meanwhile.
func (e *exactness) page(ctx context.Context, name, from string, previous bool) (activity.UsagePage, error) {
	for {
		if err := e.await(ctx); err != nil {
			return activity.UsagePage{}, err
		}
		if page, err := e.core.Buckets.ListUsage(ctx, name, from, previous); err != nil || e.check() == nil {
			page.Warning = e.warning
			return page, err
		}
	}
}

// MissingNote returns a sentence for a view of single clients, or "" if every slot has a copy.
func (c *Core) MissingNote() string {
	m := c.Missing()
	if m.Slots == 0 {
		return ""
	}
	return "Used units may be missing here: " + describeMissing(m) + "."
}
