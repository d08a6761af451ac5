package admin

import (
	"github.com/rlserver/rlserver/ops/adminapi"
	"github.com/rlserver/rlserver/report/activity"
	"github.com/rlserver/rlserver/report/display"
)

// judgeSeparate reports nodes that are configured for one cluster, but have the directories of several. It adds
// only one finding, because all members usually meet the same nodes.
func (f *findings) judgeSeparate(all []activity.Health) {
	for i := range all {
		if h := &all[i]; len(h.Separate) > 0 {
			others := display.Readable(display.List(h.Separate, display.NamesShown))
			f.add(adminapi.TopicMembers, display.Readable(h.Node), "and "+others+" are in separate clusters, so each allows the whole limit",
				"A node that has run alone keeps its own cluster, whatever --peers or --join says. Choose one cluster to keep. "+
					"Back up and stop the nodes of all others, start them with empty directories, and restore the backups. "+
					"A gateway only needs a restart. If the clusters should be separate, correct --peers or --join.")
			return
		}
	}
}
