package buckets

import (
	"cmp"
	"context"
	"iter"

	"github.com/rlserver/rlserver/decide/owner"
)

// UsedKeys yields the keys with a prefix of the policy buckets that have used units, and then those that have a previous
// window. No policy need have them. It asks all owners, and ends with an error if one does not answer or ctx ends.
func (s *Service) UsedKeys(ctx context.Context, prefix string) iter.Seq2[[]byte, error] {
	return func(yield func([]byte, error) bool) {
		l := new(listing)
		for _, previous := range []bool{false, true} {
			for at := (owner.Cursor{}); !at.Done(); {
				l.buckets = l.buckets[:0]
				next, err := s.scanOwner(ctx, l, previous, at, prefix)
				if err = cmp.Or(err, ctx.Err()); err != nil {
					yield(nil, err)
					return
				}
				for i := range l.buckets {
					if !yield(l.buckets[i].Key, nil) {
						return
					}
				}
				at = next
			}
		}
	}
}
