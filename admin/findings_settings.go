package admin

import (
	"maps"
	"slices"
	"strings"

	"github.com/rlserver/rlserver/ops/adminapi"
	"github.com/rlserver/rlserver/report/activity"
	"github.com/rlserver/rlserver/report/display"
)

// judgePasswords reports the members that lack a password which another member has. A gateway often has none on
// purpose, because it serves only its own machine and can change nothing.
func (f *findings) judgePasswords(all []activity.Health) {
	members := slices.DeleteFunc(slices.Clone(all), func(h activity.Health) bool { return h.Gateway })
	for _, h := range members {
		i := slices.IndexFunc(members, func(other activity.Health) bool { return other.Openness < h.Openness })
		if i < 0 {
			continue
		}
		problem := "lets callers in without a password"
		if h.Openness == activity.OpenForChanges {
			problem = "lets callers change the whole cluster without a password"
		}
		f.add(adminapi.TopicServer, display.Readable(h.Node), problem+", unlike "+display.Readable(members[i].Node),
			"Restart it with the --password-file, --admin-password-file or --acl-file of the other nodes.")
	}
}

// judgeSettings adds a note for each flag in which the nodes differ. They do so during each rolling change.
func (f *findings) judgeSettings(all []activity.Health) {
	nodes := map[string]map[string][]string{} // by flag and value
	for i := range all {
		for flag, value := range all[i].Settings {
			if nodes[flag] == nil {
				nodes[flag] = map[string][]string{}
			}
			nodes[flag][value] = append(nodes[flag][value], all[i].Node)
		}
	}
	for _, flag := range slices.Sorted(maps.Keys(nodes)) {
		var groups []string
		for _, value := range slices.Sorted(maps.Keys(nodes[flag])) {
			groups = append(groups, value+" on "+display.List(nodes[flag][value], display.NamesShown))
		}
		if len(groups) > 1 {
			f.note(adminapi.TopicMembers, "", display.Readable("The nodes differ in --"+flag+": "+strings.Join(groups, "; ")),
				"Unless you intend that, restart them with the same value. Until then, results depend on which node decides or leads.")
		}
	}
}
