package history

import "strings"

// forgottenMark ends the action of a change whose edits were removed. It is stored on disk.
const forgottenMark = " (forgotten)"

// Forget removes the edits of a change with their names and values, and reports whether there is such a change.
// Its origin and the number of its edits stay.
func (l *Log) Forget(id uint64) (found bool) {
	for c := range classCount {
		if p := l.part(c, id); p != nil {
			rest := *p
			rest.shorten(0)
			rest.origin.Action = strings.TrimSuffix(p.origin.Action, forgottenMark) + forgottenMark
			rest.origin.Batch = "" // so that no later write joins it
			l.put(&rest)
			found = true
		}
	}
	return found
}
