package recordfile

import (
	"fmt"
	"slices"
	"strconv"
	"testing"

	"github.com/rlserver/rlserver/policy"
)

func TestMovesOfAnImport(t *testing.T) {
	existing := mustImport(t, nil, "client,tier\na,free\nb,free\nc,pro\nd,\nsame,pro\nomitted,pro\nbare,\n")
	const file = "client,tier,attr.x\na,pro,\nb,,\nb,pro,\nc,,\nd,no tier,\nsame,pro,1\nnew,free,\nnew-bare,,\n"
	moves := []MoveCount{
		{2, `from tier "free" to tier "pro"`},
		{1, `from no record to tier "free"`},
		{1, `from no tier to tier "no tier"`},
		{1, `from tier "pro" to no tier`},
	}
	for _, c := range []struct {
		file    string
		replace bool
		want    []MoveCount
	}{
		{file, false, moves},
		{file, true, slices.Insert(slices.Clone(moves), 3, MoveCount{1, `from tier "pro" to no record`})},
		{"client,attr.x\na,1\nnew,1\n", false, nil}, // an absent column keeps the tiers
	} {
		_, plan, _, err := imported(existing, c.file, c.replace)
		if got, others := plan.Moves.Largest(10); err != nil || others != 0 || !slices.Equal(got, c.want) {
			t.Errorf("%q, replace %t: got %v and %d others, %v", c.file, c.replace, got, others, err)
		}
	}
}

func TestMovesAreBounded(t *testing.T) {
	var m Moves
	for i := range 3 * maxMoves {
		m.count(&policy.Record{Tier: "free"}, &policy.Record{Tier: "pro"})
		m.count(nil, &policy.Record{Tier: strconv.Itoa(i)})
	}
	counts, others := m.Largest(2)
	const want = `[{30000 from tier "free" to tier "pro"} {1 from no record to tier "0"}] 29999`
	if got := fmt.Sprint(counts, others); got != want || len(m.clients) != maxMoves {
		t.Errorf("got %s from %d counts", got, len(m.clients))
	}
}
