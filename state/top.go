package state

import "github.com/rlserver/rlserver/internal/base/topk"

// TopKind selects the count by which RL.TOP ranks keys.
type TopKind uint8

// The counts by which Top can rank keys.
const (
	TopAsked  TopKind = iota // all requests, allowed or denied
	TopDenied                // requests that were denied
	topKinds
)

// TopKey is a key and its number of requests, as returned by Top.
type TopKey struct {
	Key   string
	Count int64 // an estimate that never exceeds the true number
}

// Top returns the n keys with the most requests or denials in the last one to two minutes, in
// descending order. Only a few hundred keys are tracked. Peeks and requests of cost 0 do not count.
func (s *Store) Top(kind TopKind, n int, now int64) (top []TopKey) {
	if kind >= topKinds {
		return nil
	}
	for _, k := range s.top.List(topk.Kind(kind), n, now) {
		top = append(top, TopKey(k))
	}
	return top
}

// NoteDenied adds n denials of key to the statistics of Top. It is for requests that another node
// denied from its denial cache, without asking this node.
func (s *Store) NoteDenied(key []byte, n, now int64) {
	s.top.CountDenied(s.hash(key), key, n, now)
}
