package admin

import (
	"cmp"
	"fmt"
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

// maxChangersShown is the number of nodes or callers in each list of a note about a secret.
const maxChangersShown = 10

// secretChange is what all nodes report about one secret.
type secretChange struct {
	password, several bool

	nodes       map[string][]string      // by the description of their values
	versions    map[string]bool          // of the file, as far as the nodes can tell them apart
	callers     map[string]time.Duration // since they last used a spare password
	moreCallers bool
}

// judgeSecrets adds a note for each secret or password of which a node accepts several values. That is no
// problem, because a user may have several passwords on purpose.
func (f *findings) judgeSecrets(report *activity.Report) {
	changes := map[string]*secretChange{}
	unknown := slices.Clone(report.Missing)
	for i := range report.Health {
		h := &report.Health[i]
		for _, s := range h.Secrets {
			subject := "The " + s.Name + " secret has several values."
			if s.Fingerprints == nil {
				subject = "The user " + s.Name + " has several passwords."
			}
			if changes[subject] == nil {
				changes[subject] = &secretChange{
					nodes: map[string][]string{}, versions: map[string]bool{}, callers: map[string]time.Duration{},
				}
			}
			changes[subject].add(h, s)
		}
	}
	for _, name := range report.Nodes { // a report that is too long lacks the health of some
		if !slices.ContainsFunc(report.Health, func(h activity.Health) bool { return h.Node == name }) {
			unknown = append(unknown, name)
		}
	}
	for _, subject := range slices.Sorted(maps.Keys(changes)) {
		if c := changes[subject]; c.several {
			*f = append(*f, adminapi.Finding{
				Topic: adminapi.TopicServer, Note: true,
				Problem: display.Readable(subject + c.describe(unknown)), Action: c.advice(unknown),
			})
		}
	}
}

func (c *secretChange) add(h *activity.Health, s activity.Secret) {
	c.password = s.Fingerprints == nil
	c.several = c.several || s.Several
	c.moreCallers = c.moreCallers || s.MoreCallers
	values := describeValues(s)
	c.nodes[values] = append(c.nodes[values], h.Node)
	c.versions[cmp.Or(strings.Join(s.Fingerprints, " "), values)] = true
	for _, caller := range s.Callers {
		who, ago := caller.Host+" "+caller.Entrance, time.Duration(max(h.Now-caller.Last, 0))
		if known, ok := c.callers[who]; !ok || ago < known {
			c.callers[who] = ago
		}
	}
}

func describeValues(s activity.Secret) string {
	switch prints := s.Fingerprints; {
	case len(prints) == 1:
		return "only " + prints[0] + " is accepted"
	case len(prints) > 1 && s.AwaitsSwap:
		return "the old value " + prints[0] + " is in use, and " + strings.Join(prints[1:], " or ") + " is accepted too"
	case len(prints) > 1:
		return prints[0] + " is in use, and " + strings.Join(prints[1:], " or ") + " is accepted too"
	case !s.Several:
		return "only one is accepted"
	case s.AwaitsSwap:
		return oldPasswordFirst
	}
	return "several are accepted"
}

const oldPasswordFirst = "several are accepted, and the old one is still the first"

// describe returns sentences that each begin with a space.
func (c *secretChange) describe(unknown []string) string {
	var text strings.Builder
	for _, values := range slices.Sorted(maps.Keys(c.nodes)) {
		slices.Sort(c.nodes[values])
		fmt.Fprintf(&text, " On %s, %s.", display.List(c.nodes[values], maxChangersShown), values)
	}
	if len(unknown) > 0 {
		fmt.Fprintf(&text, " Nothing is known of %s.", display.List(unknown, maxChangersShown))
	}
	callers := slices.Sorted(maps.Keys(c.callers))
	slices.SortStableFunc(callers, func(a, b string) int { return cmp.Compare(c.callers[a], c.callers[b]) })
	for i, who := range callers {
		callers[i] = fmt.Sprintf("%s (%s ago)", who, c.callers[who].Truncate(time.Second))
	}
	switch {
	case c.moreCallers:
		fmt.Fprintf(&text, " Callers with another password than the first, among others: %s.", display.List(callers, maxChangersShown))
	case len(callers) > 0:
		fmt.Fprintf(&text, " Callers with another password than the first: %s.", display.List(callers, maxChangersShown))
	case c.password:
		text.WriteString(" No caller has lately used another password than the first.")
	}
	return text.String()
}

func (c *secretChange) advice(unknown []string) string {
	switch {
	case len(unknown) > 0:
		return "If you are changing it, first start the nodes of which nothing is known."
	case len(c.versions) > 1:
		return "If you are changing it, this round is not complete. Give all of them the same values, and send SIGHUP."
	case len(c.callers) > 0 && c.nodes[oldPasswordFirst] == nil:
		return "If you are changing it, give these callers the new password before you remove the old one."
	}
	return "If you are changing it, all nodes are in the same round. docs/operating/security.md has the next one."
}
