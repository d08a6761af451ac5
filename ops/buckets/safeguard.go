package buckets

import (
	"context"
	"slices"

	"github.com/rlserver/rlserver/decide"
)

// safeguard is a result of decide.Config.Safeguard, or nil on a server without a disk.
type safeguard func(slots []uint16, done func(error))

func (s *Service) beginSafeguard() safeguard {
	if s.cfg.Safeguard == nil {
		return nil
	}
	return s.cfg.Safeguard()
}

// of returns the wait for a change in some slots, or nil if there is nothing to wait for. advice explains its failure.
func (wait safeguard) of(slots []uint16, advice string) func(done func(error)) {
	if wait == nil || len(slots) == 0 {
		return nil
	}
	return func(done func(error)) {
		wait(slices.Compact(slots), func(err error) {
			if err != nil {
				err = decide.Errorf(decide.ErrOutcomeUnknown, "outcome unknown: %s (%v)", advice, err)
			}
			done(err)
		})
	}
}

// awaitSafeguard blocks during a result of safeguard.of.
func awaitSafeguard(ctx context.Context, wait func(done func(error))) error {
	if wait == nil {
		return nil
	}
	safe := make(chan error, 1)
	wait(func(err error) { safe <- err })
	select {
	case err := <-safe:
		return err
	case <-ctx.Done():
		return decide.Canceled(ctx, true)
	}
}
