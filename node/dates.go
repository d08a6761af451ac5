package node

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/rlserver/rlserver/internal/base/background"
	"github.com/rlserver/rlserver/internal/base/date"
	"github.com/rlserver/rlserver/report/activity"
)

// downtimeFile, in the data directory, has the Unix nanoseconds at which the node's last long downtime began and ended.
// A later start between the two shows that there was no such downtime: the clock was ahead, and so are the bucket files.
// A node also starts without this file.
const downtimeFile = "downtime"

// fitDateToFiles corrects the date before any bucket is loaded. written is when buckets were last saved.
func (n *Node) fitDateToFiles(written int64) {
	path := filepath.Join(n.cfg.Cluster.Dir, downtimeFile)
	shift, now := n.clock.Correction(written), n.now()
	switch {
	case shift > 0 && inDowntime(path, now):
	case shift != 0:
		n.clock.Shift(shift)
		n.log.Warn("the system's date would lose the saved counts, so this node uses another",
			"system", time.Unix(0, now).UTC(), "saved", time.Unix(0, written).UTC(), "date", time.Unix(0, n.now()).UTC())
	case time.Duration(now-written) >= date.Far:
		// Without the file, going back only needs --trust-clock.
		_ = os.WriteFile(path, fmt.Appendln(nil, written, now), 0o600)
	}
}

func inDowntime(path string, now int64) bool {
	text, err := os.ReadFile(path)
	if err != nil {
		return false
	}
	var began, ended int64
	_, err = fmt.Sscan(string(text), &began, &ended)
	return err == nil && began <= now && now < ended
}

// wrongDates returns the wrong dates that this node knows of.
func (n *Node) wrongDates() []activity.WrongDate {
	return slices.DeleteFunc(n.cluster.Dates(), func(w activity.WrongDate) bool { return w == activity.WrongDate{Node: w.Node} })
}

// logWrongDates logs each wrong date when it appears or its cure changes, until ctx ends.
func (n *Node) logWrongDates(ctx context.Context) {
	var logged map[string]string
	background.Every(ctx, reportInterval, func() {
		actions := map[string]string{}
		for _, w := range n.wrongDates() {
			problem, action := w.Describe()
			if logged[w.Node] != action {
				n.log.Warn("a clock is wrong", "problem", oneLine(w.Node)+" "+problem, "remedy", action)
			}
			actions[w.Node] = action
		}
		logged = actions
	})
}
