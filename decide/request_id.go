package decide

import (
	"errors"

	"github.com/cespare/xxhash/v2"

	"github.com/rlserver/rlserver/limit"
)

// maxID is the length of the longest request ID, in bytes.
const maxID = 64

// ParseID checks a client's request ID and returns its value for limit.Request.ID: its XXH64 hash.
// Files store this value, so the hash must never change.
func ParseID(id []byte) (uint64, error) {
	if err := checkLength("ID", id, 1, maxID, ErrInvalid); err != nil {
		return 0, err
	}
	return max(xxhash.Sum64(id), 1), nil
}

// noFallback returns the error for the client if a request that failed with cause must not get a
// fallback decision, and otherwise nil. There are two such cases: the bucket's owner refused the
// request because of too many IDs, or the request ends a reservation (END), which the client has to
// know to retry.
func noFallback(req limit.Request, cause error) error {
	switch {
	case errors.Is(cause, limit.ErrTooManyIDs):
		return limit.ErrTooManyIDs
	case req.End:
		// The owner of another bucket may have executed the END, so the error must not say that
		// nothing was charged.
		return Errorf(ErrOutcomeUnknown, "outcome unknown: the key's owner did not confirm END; repeat the call with the same ID (%v)", cause)
	}
	return nil
}
