package admin

import (
	"cmp"
	"net/http"
	"slices"

	"github.com/rlserver/rlserver/report/display"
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
		row.Replies = display.Count(total)
		row.Statuses = append(row.Statuses, statusCell{c.Status, display.Count(c.N), c.Status >= http.StatusInternalServerError})
	}
	return rows
}
