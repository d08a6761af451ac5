package admin

import (
	"cmp"
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"time"

	"github.com/rlserver/rlserver/limit"
	"github.com/rlserver/rlserver/ops/adminapi"
	"github.com/rlserver/rlserver/report/display"
)

// nodesView lists the members and gateways, and has the details of the node that serves the page.
type nodesView struct {
	Rows    []nodeRow
	SlotBar *slotBar // nil if no slots are assigned

	This       *Snapshot
	P99        string // 99th percentile of the last minute's decision times
	Algorithms []algorithmRow
	Routes     []routeRow
}

type nodeRow struct {
	adminapi.Node

	Behind   string // replication lag; empty if the member is not a replica of this node
	Lease    string // lease status; empty if unknown
	Color    int    // index of the member's color in the slot bar
	BadLease bool
}

type algorithmRow struct{ Name, Allowed, Denied, DeniedPercent string }

// slotBar draws the hash slots as a horizontal bar with one color per owner.
type slotBar struct {
	Width   int
	Parts   []slotBarPart
	AltText string // description for screen readers
}

// slotBarPart is a run of columns of one color in the slot bar.
type slotBarPart struct{ X, Width, Color int }

const (
	slotsPerColumn = 32 // a column of the slot bar has the color of its first slot's owner
	slotBarColors  = 8
	noColor        = slotBarColors // color index for slots without an owner
)

// shortLease is the time in seconds that should be left on a node's lease (its right to serve its
// slots) at renewal. The status page warns if less is left, because a process pause of this length
// would then make the lease expire.
const shortLease = 0.3

// newNodesView builds the view for nodes, which must begin with the snapshot's members.
func (s *Server) newNodesView(snapshot *Snapshot, nodes []adminapi.Node) *nodesView {
	c, latency := &snapshot.Cluster, s.history.lastMinute(&snapshot.Latency)
	v := &nodesView{
		SlotBar: newSlotBar(c), This: snapshot, P99: formatP99(&latency),
		Algorithms: algorithmRows(snapshot), Routes: routeRows(snapshot.Proxies.Replies),
	}
	for i, n := range nodes {
		row := nodeRow{Node: n, Color: i % slotBarColors}
		if i < len(c.Members) {
			row.Lease, row.BadLease = c.Members[i].Lease.describe(n.Alive && n.Slots > 0)
		}
		for _, f := range c.Followers {
			if display.Readable(f.Node) == n.Name {
				row.Behind = time.Duration(f.Lag * float64(time.Second)).Round(time.Millisecond).String()
			}
		}
		v.Rows = append(v.Rows, row)
	}
	return v
}

// formatP99 formats the 99th percentile of h, or returns a dash if h is empty.
func formatP99(h *Histogram) string {
	const permille = 990
	bound, ok := h.quantile(permille)
	switch {
	case ok:
		return formatBound(bound)
	case h.count() > 0:
		return "> 1 s"
	}
	return "–"
}

func algorithmRows(s *Snapshot) (rows []algorithmRow) {
	for _, a := range limit.AllAlgorithms() {
		o := s.Decisions[a]
		if total := o.Allowed + o.Denied; total > 0 {
			rows = append(rows, algorithmRow{
				a.String(), display.Count(o.Allowed), display.Count(o.Denied), display.Percent(float64(o.Denied) / float64(total)),
			})
		}
	}
	return rows
}

// describe returns the lease status for the status page, and whether to highlight it as a problem.
// A missing lease is a problem only if needed is true.
func (l *Lease) describe(needed bool) (text string, bad bool) {
	switch {
	case !l.Known:
		return "", false
	case l.Sole:
		return "not needed", false
	case !l.Held:
		return "none", needed
	case l.Least < 0:
		return "held", false // the lease has not been renewed yet, so there is no margin to show
	}
	return "held, " + strconv.FormatFloat(l.Least, 'f', 2, 64) + " s margin", l.Least < shortLease
}

// newSlotBar builds the colored bar of slot owners. It returns nil if c lists no slots.
func newSlotBar(c *Cluster) *slotBar {
	if len(c.Slots) == 0 {
		return nil
	}
	colors := map[string]int{"": noColor}
	for i := range c.Members {
		colors[c.Members[i].Name] = i % slotBarColors
	}
	s := &slotBar{Width: (int(c.Slots[len(c.Slots)-1].Last) + slotsPerColumn) / slotsPerColumn}
	for x := range s.Width {
		at, _ := slices.BinarySearchFunc(c.Slots, x*slotsPerColumn, func(r SlotRange, slot int) int { return int(r.Last) - slot })
		color := colors[c.Slots[at].Owner]
		if n := len(s.Parts); n > 0 && s.Parts[n-1].Color == color {
			s.Parts[n-1].Width++
			continue
		}
		s.Parts = append(s.Parts, slotBarPart{x, 1, color})
	}
	s.AltText = "Hash slots by owner; all have an owner"
	if unowned := c.unownedSlots(); unowned > 0 {
		s.AltText = fmt.Sprintf("Hash slots by owner; %s have no owner", display.Count(unowned))
	}
	return s
}

// unownedSlots returns the number of slots without an owner.
func (c *Cluster) unownedSlots() (n int64) {
	for _, r := range c.Slots {
		if r.Owner == "" {
			n += int64(r.Last) - int64(r.First) + 1
		}
	}
	return n
}

// Role returns the member's Raft role as RL.NODE.LIST names it.
func (m *Member) Role() string {
	switch {
	case m.Leads:
		return "leader"
	case m.Votes:
		return "voter"
	}
	return "nonvoter"
}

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
