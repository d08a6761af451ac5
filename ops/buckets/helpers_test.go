package buckets_test

import (
	"testing"
	"time"

	"github.com/rlserver/rlserver/decide"
	"github.com/rlserver/rlserver/tests/memcluster"
)

const (
	second  = int64(time.Second)
	oneDay  = int64(24 * time.Hour)
	monthly = " WINDOW 1mo ALGO fixed-window"
)

// standalone returns a single server.
func standalone(t *testing.T, clock memcluster.Clock) *memcluster.Cluster {
	t.Helper()
	return memcluster.New(t, memcluster.Options{Members: 1, Clock: clock})
}

// losingOwner loses each slot between the reading and the reply.
type losingOwner struct{ decide.Ownership }

func (losingOwner) Holds(uint16, uint64) bool { return false }
