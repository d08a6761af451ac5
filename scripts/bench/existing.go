package main

import (
	"context"
	"time"
)

func existingRows() []row {
	return []row{incr(redis), increx("86400"), lua(), incr(valkey), allow("86400"), visitorCheck()}
}

// existing measures decisions for existing keys at each pipeline length. It also reports the CPU
// time that the servers use between their turns, because no other figure includes it.
func (b *bench) existing(ctx context.Context, rows []row) (string, error) {
	targets, err := b.startFilled(ctx, rows)
	if err != nil {
		return "", err
	}
	began := time.Now()
	notIdle := make([]sample, len(targets)) // the CPU time before the first turn, and all turns
	for i, t := range targets {
		if notIdle[i].cpu, err = cpuSeconds(t.servers...); err != nil {
			return "", err
		}
	}
	text := b.keysLine("existing")
	for _, pipeline := range b.pipelinesOr(1, 16, 64) {
		for _, t := range targets {
			t.load.pipeline = pipeline
		}
		if err := b.alternate(ctx, targets, takeTurn); err != nil {
			return "", err
		}
		text += results(pipelineTitle(pipeline), targets, over(targets, redis, "INCR"), over(targets, redis, "INCREX"))
		for i, t := range targets {
			notIdle[i].cpu += t.total().cpu
			notIdle[i].watched += t.total().watched
		}
	}
	if len(targets) == 1 {
		return text, nil
	}
	var lines [][]string
	for i, t := range targets {
		cpu, err := cpuSeconds(t.servers...)
		if err != nil {
			return "", err
		}
		share := max(0, cpu-notIdle[i].cpu) / (time.Since(began).Seconds() - notIdle[i].watched)
		lines = append(lines, []string{t.name(), fixed(100*share, 1)})
	}
	return text + "\n" + table([]string{"between its turns", "% of a core"}, lines), nil
}
