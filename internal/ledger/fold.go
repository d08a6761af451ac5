package ledger

import "slices"

// MaxLines bounds the lines of a ledger after Fold, apart from one for each kept window of each bucket.
const MaxLines = 64

// Fold replaces the lines from before the time settled by one for each window and bucket, and drops the windows that are
// no longer kept. No change before that time may be undone any more, and no copy with lines from then be awaited.
//
// Beyond MaxLines it also folds later lines. An undo then no longer moves their units, and a returning copy adds less.
func (l *Ledger) Fold(t Timeline, settled, now int64) {
	if excess := len(l.Lines) - MaxLines; excess > 0 {
		settled = max(settled, l.Lines[excess+MaxLines/2].Since)
	}
	n, _ := slices.BinarySearchFunc(l.Lines, &Key{Since: settled}, func(line Line, k *Key) int { return line.compare(k) })
	if n == 0 {
		return
	}
	all, old := t.states(), l.Lines[:n]
	oldest := min(all.windowAt(all.windowAt(settled).Start-1).Start, all.windowAt(now-heldFor).Start)
	next := Ledger{Lines: slices.Clone(l.Lines[n:]), Folded: settled}
	type place struct {
		Window
		bucket string
	}
	done := map[place]bool{}
	for _, line := range slices.Backward(old) {
		p := place{all.windowAt(line.Of), all.bucketOf(&line)}
		if done[p] || p.End <= oldest {
			continue
		}
		done[p] = true
		if bill := all.read(old, p.bucket, p.Window, min(settled, p.End)); bill.Used > 0 {
			k := Key{Since: settled, Kind: Carried, Of: line.Of, Version: line.Version, Policy: bill.Plan.Name}
			next.line(k).raise(&Line{Charged: bill.Used, Former: bill.Former})
		}
	}
	*l = next
}
