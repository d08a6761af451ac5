package admin

import (
	"maps"
	"slices"
	"strings"
	"time"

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

// renewalTime is how long before its end a certificate is a note, as in the alert RlserverCertificateEnds.
const renewalTime = 30 * 24 * time.Hour

// judgeCertificates adds one finding for each flag and date, because certificates are usually issued together.
func (f *findings) judgeCertificates(all []activity.Health, now time.Time) {
	var order []activity.Certificate
	nodes := map[activity.Certificate][]string{}
	for i := range all {
		for _, c := range all[i].Certificates {
			if nodes[c] == nil {
				order = append(order, c)
			}
			nodes[c] = append(nodes[c], all[i].Node)
		}
	}
	const renew = "Replace its files with a new certificate, which needs no restart. If you have done that, read the log."
	for _, c := range order {
		subject := display.Readable("The certificate in " + c.Flag + " of " + display.List(nodes[c], display.NamesShown))
		switch end := time.Unix(c.End, 0); {
		case now.After(end):
			f.add(adminapi.TopicServer, "", subject+" expired on "+display.Time(end.UnixNano())+", so new connections fail", renew)
		case end.Sub(now) < renewalTime:
			f.note(adminapi.TopicServer, "", subject+" expires on "+display.Time(end.UnixNano()), renew)
		}
	}
}
