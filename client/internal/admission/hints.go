package admission

import (
	"hash/maphash"
	"sync/atomic"

	"github.com/rlserver/rlserver/client"
	"github.com/rlserver/rlserver/client/internal/uri"
)

// hintUses is how many requests reserve directly after their tier and endpoint matched a concurrency
// policy. The next request tries the cheaper Check again, because the policy may have been deleted.
const hintUses = 1000

// hints remembers the tiers and endpoints that matched a concurrency policy, so that their next
// requests skip the Check that would fail. A lost or outdated hint costs one round trip.
type hints struct {
	table atomic.Pointer[hintTable] // nil until the first hint
}

type hintTable struct {
	seed  maphash.Seed
	cells [1024]atomic.Pointer[hint]
}

type hint struct {
	hash uint64
	left atomic.Int64 // requests that may still reserve without trying Check first
}

func (t *hintTable) cell(request client.Request) (*atomic.Pointer[hint], uint64) {
	// All spellings share a hint. During an outage, a request without one would hold no units.
	endpoint := request.Endpoint
	if request.URI != "" {
		endpoint = uri.Shortest(request.URI)
	}
	hash := maphash.Comparable(t.seed, [2]string{request.Tier, uri.Folded(endpoint)[0]})
	return &t.cells[hash%uint64(len(t.cells))], hash
}

// find returns the counter of how many more requests with this tier and endpoint may reserve without
// trying Check first. It returns nil if there is no such counter or it is used up.
func (h *hints) find(request client.Request) *atomic.Int64 {
	table := h.table.Load()
	if table == nil {
		return nil
	}
	cell, hash := table.cell(request)
	if found := cell.Load(); found != nil && found.hash == hash && found.left.Load() > 0 {
		return &found.left
	}
	return nil
}

func (h *hints) add(request client.Request) {
	if h.table.Load() == nil {
		h.table.CompareAndSwap(nil, &hintTable{seed: maphash.MakeSeed()})
	}
	cell, hash := h.table.Load().cell(request)
	added := &hint{hash: hash}
	added.left.Store(hintUses)
	cell.Store(added)
}
