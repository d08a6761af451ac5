package recordfile

import (
	"cmp"
	"slices"
	"strconv"

	"github.com/rlserver/rlserver/policy"
)

// maxMoves limits the memory of Moves, because a wrong column can give each client a tier of its own.
const maxMoves = 10_000

// Moves counts the clients whose tier an import changes, by their old and new tier. Only the first maxMoves
// different pairs get a count of their own, which is exact.
type Moves struct {
	total   int
	clients map[string]int // by MoveCount.Text
}

// standing returns the tier of a record, and words for it. They quote a tier, so that it is printable and cannot
// pass for other words.
func standing(record *policy.Record) (tier, words string) {
	switch {
	case record == nil:
		return "", "no record"
	case record.Tier == "":
		return "", "no tier"
	}
	return record.Tier, "tier " + strconv.Quote(record.Tier)
}

// count adds a client, unless its tier stays. A record that does not exist is nil.
func (m *Moves) count(before, after *policy.Record) {
	oldTier, from := standing(before)
	newTier, to := standing(after)
	if oldTier == newTier {
		return
	}
	key := "from " + from + " to " + to
	m.total++
	if m.clients == nil {
		m.clients = map[string]int{}
	}
	if m.clients[key] > 0 || len(m.clients) < maxMoves {
		m.clients[key]++
	}
}

// MoveCount is the number of clients that make one change of tier.
type MoveCount struct {
	Clients int
	Text    string // such as: from tier "free" to no tier
}

// Largest returns at most n counts, the largest first, and the number of the other clients whose tier changes.
func (m *Moves) Largest(n int) (counts []MoveCount, others int) {
	for text, clients := range m.clients {
		counts = append(counts, MoveCount{clients, text})
	}
	slices.SortFunc(counts, func(a, b MoveCount) int {
		return cmp.Or(cmp.Compare(b.Clients, a.Clients), cmp.Compare(a.Text, b.Text))
	})
	counts = counts[:min(len(counts), n)]
	others = m.total
	for _, count := range counts {
		others -= count.Clients
	}
	return counts, others
}
