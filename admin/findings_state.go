package admin

import (
	"slices"

	"github.com/rlserver/rlserver/internal/format/adminapi"
	"github.com/rlserver/rlserver/internal/report/activity"
	"github.com/rlserver/rlserver/internal/report/display"
)

// judgeStates reports members whose replicated states differ. Without a majority it adds only one finding, because
// all of them report the same dispute.
func (f *findings) judgeStates(all []activity.Health) {
	for i := range all {
		if name := display.Readable(all[i].Node); all[i].Difference.Outvoted {
			f.add(adminapi.TopicMembers, name, "has a damaged copy of the cluster state, so it has given up its slots",
				"Stop it, run rlserver cluster remove "+name+" on another node, and start it with an empty directory. "+
					"Then restart the gateways, which may have copied its state.")
		}
	}
	disputes := func(h activity.Health) bool { return len(h.Difference.From) > 0 && !h.Difference.Outvoted }
	if i := slices.IndexFunc(all, disputes); i >= 0 {
		others := display.Readable(display.List(all[i].Difference.From, maxNamesShown))
		f.add(adminapi.TopicMembers, display.Readable(all[i].Node), "has another cluster state than "+others+", and no majority agrees",
			"Limits may not be exact. Start or upgrade the other members, if there are any. If that does not settle it, choose the node "+
				"whose policies and records are right, back it up, and rebuild the cluster from it with rlserver cluster recover.")
	}
}
