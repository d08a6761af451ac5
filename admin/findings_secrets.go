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
