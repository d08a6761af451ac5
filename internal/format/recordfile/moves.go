package recordfile

import (
	"cmp"
	"fmt"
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
	clients map[move]int
}

type move struct{ from, to standing }

// standing is the tier of a client, or the reason why it has none.
type standing struct {
	hasRecord bool
	tier      string
}

func standingOf(record *policy.Record) standing {
	if record == nil {
		return standing{}
	}
	return standing{hasRecord: true, tier: record.Tier}
}

// String quotes a tier, so that it is printable and cannot pass for other words.
func (s standing) String() string {
	switch {
	case !s.hasRecord:
		return "no record"
	case s.tier == "":
		return "no tier"
	}
	return "tier " + strconv.Quote(s.tier)
}

// count adds a client, unless its tier stays. A record that does not exist is nil.
func (m *Moves) count(before, after *policy.Record) {
	key := move{standingOf(before), standingOf(after)}
	if key.from.tier == key.to.tier {
		return
	}
	m.total++
	if m.clients == nil {
		m.clients = map[move]int{}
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
	for key, clients := range m.clients {
		counts = append(counts, MoveCount{clients, fmt.Sprintf("from %s to %s", key.from, key.to)})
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
