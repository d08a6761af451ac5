package admin

import (
	"context"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/rlserver/rlserver/ops"
	"github.com/rlserver/rlserver/ops/adminapi"
	"github.com/rlserver/rlserver/report/display"
)

// The size of the chart in SVG units, as in overview.html. The browser scales it to fit the page.
const (
	chartWidth  = 900
	chartHeight = 100
)

// chart plots allowed and denied decisions per second. The newest point is at the right edge.
type chart struct {
	Allowed, Denied curve
	Ticks           []string // labels of the vertical axis, from the top down to 0
}

// curve holds points for SVG. A node has no figures from before its start, so the line begins with a gap.
type curve struct {
	Area    string // below both lines
	Partial string // the line while only some of the nodes have figures, so that it may be too low
	Whole   string // the line since all have figures
}

// mark is a change of the history at its place in the chart.
type mark struct {
	adminapi.Change

	X int64
}

// chartMarks returns the latest changes that the caller sees, from the first of the points on.
func (s *Server) chartMarks(ctx context.Context, caller ops.Caller, points []adminapi.Point) (marks []mark) {
	if len(points) < 2 {
		return nil
	}
	first, last := points[0].At, points[len(points)-1].At
	query := ops.HistoryQuery{Since: first.UnixNano(), Count: changesShown, Local: true}
	page, _ := s.ops.ListHistory(ctx, caller, query)       // without a history, or the right to read it, there are no marks
	for _, change := range slices.Backward(page.Changes) { // the latest is drawn on top
		x := chartWidth * (change.TimeMS - first.UnixMilli()) / last.Sub(first).Milliseconds()
		marks = append(marks, mark{change, min(x, chartWidth)})
	}
	return marks
}

// lastStart returns when the youngest of the nodes with figures started, or now if there is none.
func lastStart(nodes []adminapi.Node, now time.Time) time.Time {
	var uptimes []int64
	for _, n := range nodes {
		if n.Figures != nil {
			uptimes = append(uptimes, n.Figures.UptimeSeconds)
		}
	}
	if len(uptimes) == 0 {
		return now
	}
	return now.Add(-time.Duration(slices.Min(uptimes)) * time.Second)
}

// newChart plots a history that has the figures of all nodes only from wholeSince on.
func newChart(history []adminapi.Point, wholeSince time.Time) chart {
	const intervals = 4
	whole, _ := slices.BinarySearchFunc(history, wholeSince, func(p adminapi.Point, t time.Time) int { return p.At.Compare(t) })
	first := slices.IndexFunc(history[:whole], func(p adminapi.Point) bool { return p.Allowed+p.Denied > 0 })
	peak := 0.0
	for _, p := range history {
		peak = max(peak, p.Allowed, p.Denied)
	}
	tick := roundUp(peak / intervals)
	line := func(value func(adminapi.Point) float64) (c curve) {
		points := make([]string, len(history))
		for i, p := range history {
			x := chartWidth * float64(i) / float64(len(history)-1)
			points[i] = fmt.Sprintf("%.1f,%.1f", x, chartHeight*(1-value(p)/(tick*intervals)))
		}
		c.Area = strings.Join(points, " ")
		c.Whole = strings.Join(points[whole:], " ")
		if first >= 0 {
			c.Partial = strings.Join(points[first:min(whole+1, len(points))], " ") // it joins the whole line
		}
		return c
	}
	c := chart{
		Allowed: line(func(p adminapi.Point) float64 { return p.Allowed }),
		Denied:  line(func(p adminapi.Point) float64 { return p.Denied }),
	}
	for i := intervals; i >= 0; i-- {
		label := display.Count(int64(tick) * int64(i))
		if tick < 1 {
			label = strconv.FormatFloat(tick*float64(i), 'g', 2, 64)
		}
		c.Ticks = append(c.Ticks, label)
	}
	return c
}

// roundUp returns the smallest number of at least x and 0.1 that is 1, 2, 3 or 5 times a power of ten.
func roundUp(x float64) float64 {
	power := math.Pow10(int(math.Floor(math.Log10(max(x, 0.1)))))
	for _, factor := range []float64{1, 2, 3, 5} {
		if factor*power >= x {
			return factor * power
		}
	}
	return 10 * power
}
