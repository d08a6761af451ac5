package admin

import (
	"cmp"
	"maps"
	"net/http"
	"slices"
)

// routeRow is a row in the table of HTTP and gRPC replies.
type routeRow struct {
	Name, Replies string
	Statuses      []statusCell
}

type statusCell struct {
	Status int
	Count  string
	Failed bool // the status is an error of the server
}

// routeRows returns one row per route, sorted by name and status.
func routeRows(replies []ReplyCount) (rows []routeRow) {
	replies = slices.SortedFunc(slices.Values(replies), func(a, b ReplyCount) int {
		return cmp.Or(cmp.Compare(a.Route, b.Route), cmp.Compare(a.Status, b.Status))
	})
	var total uint64
	for i, c := range replies {
		if i == 0 || c.Route != replies[i-1].Route {
			rows, total = append(rows, routeRow{Name: c.Route}), 0
		}
		total += c.N
		row := &rows[len(rows)-1]
		row.Replies = formatCount(total)
		row.Statuses = append(row.Statuses, statusCell{c.Status, formatCount(c.N), c.Status >= http.StatusInternalServerError})
	}
	return rows
}

// envoyList is the table of the busiest Envoy rules.
type envoyList struct {
	Rows []envoyRow
	More int // rules that are not shown
}

type envoyRow struct {
	Domain, Rule, Descriptors, Denied string
	Long                              bool // a name may need scrolling, so it can take keyboard focus
}

// newEnvoyList returns the topShown rules that answered the most descriptors.
func newEnvoyList(counts []EnvoyCount) (list envoyList) {
	type rule struct{ domain, name string }
	all, denied := map[rule]uint64{}, map[rule]uint64{}
	for _, c := range counts {
		if c.N == 0 {
			continue
		}
		r := rule{c.Domain, c.Rule}
		all[r] += c.N
		if c.Answer == "denied" {
			denied[r] += c.N
		}
	}
	rules := slices.SortedFunc(maps.Keys(all), func(a, b rule) int {
		return cmp.Or(cmp.Compare(all[b], all[a]), cmp.Compare(a.domain, b.domain), cmp.Compare(a.name, b.name))
	})
	for _, r := range rules[:min(len(rules), topShown)] {
		name, domain := envoyNames(r.name, r.domain)
		list.Rows = append(list.Rows, envoyRow{domain, name, formatCount(all[r]), formatCount(denied[r]), max(len(domain), len(name)) > maxShortKey})
	}
	list.More = len(rules) - len(list.Rows)
	return list
}

// envoyNames returns the names of a rule and its domain for display.
func envoyNames(rule, domain string) (ruleText, domainText string) {
	return readable(cmp.Or(rule, "(no rule)")), readable(cmp.Or(domain, "(unknown)"))
}
