package main

import (
	"context"
	"math/rand/v2"
	"slices"
	"strconv"
)

const pairLabel = "reservation and settlement"

func settleRows() []row {
	plain := allow("300d")
	plain.command[2] = "100000" // reservations take several units
	pair := plain
	pair.label, pair.command = pairLabel, slices.Concat(plain.command, []string{"ID", "first", "END"})
	return []row{plain, pair}
}

// settle compares one plain RL.ALLOW with a pair of calls: one with ID that reserves units, and one
// with END that sets the final cost. A pair counts as one request. On two cores of an AMD EPYC, a pair took
// 2.15 times the CPU time of RL.ALLOW without pipelines, and 4.21 times in pipelines of 64. A key's first ID costs more.
func (b *bench) settle(ctx context.Context, rows []row) (string, error) {
	targets, err := b.startFilled(ctx, rows)
	if err != nil {
		return "", err
	}
	text := b.keysLine("existing")
	for _, pipeline := range b.pipelinesOr(1, 16, 64) {
		for _, t := range targets {
			if t.load.pipeline = pipeline; t.label == pairLabel {
				t.load.source = pairs(t.command[:4], pipeline, b.keys)
			}
		}
		// The first pass is a warm-up, because a bucket keeps the ID of an ended request for 10 s.
		for range 2 {
			if err := b.alternate(ctx, targets, takePairTurn); err != nil {
				return "", err
			}
		}
		text += results(pipelineTitle(pipeline), targets, over(targets, rlserver, "RL.ALLOW"))
	}
	return text, nil
}

func takePairTurn(ctx context.Context, t *target) (sample, error) {
	s, err := takeTurn(ctx, t)
	if t.label == pairLabel {
		s.requests /= 2
	}
	return s, err
}

// pairs returns a source in which one pipeline reserves 3 units for each of its new request IDs,
// and the connection's next pipeline ends those requests with a final cost of 1.
func pairs(command []string, pipeline, keys int) source {
	type request struct {
		key int
		id  string
	}
	var sent [connections]int
	open := make([]request, connections*pipeline)
	return func(b []byte, conn int) []byte {
		n := sent[conn]
		sent[conn]++
		r := &open[conn*pipeline+n%pipeline]
		options := []string{"COST", "1", "ID", r.id, "END"}
		if n/pipeline%2 == 0 {
			*r = request{rand.IntN(keys), strconv.FormatUint(rand.Uint64(), 16)}
			options = []string{"COST", "3", "ID", r.id}
		}
		return newTemplate(slices.Concat(command, options)).append(b, r.key)
	}
}
