package admin

import (
	"github.com/rlserver/rlserver/internal/format/adminapi"
	"github.com/rlserver/rlserver/internal/report/activity"
	"github.com/rlserver/rlserver/internal/report/display"
)

// judgeDates adds one finding for each node with a wrong date, however many nodes report it.
func (f *findings) judgeDates(all []activity.Health) {
	named := map[string]bool{}
	for i := range all {
		for _, w := range all[i].WrongDates {
			if problem, action := w.Describe(); !named[w.Node] {
				f.add(adminapi.TopicServer, display.Readable(w.Node), problem, action)
			}
			named[w.Node] = true
		}
	}
}
