package admin

import (
	"context"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"

	"github.com/rlserver/rlserver/internal/format/adminapi"
	"github.com/rlserver/rlserver/internal/ops"
	"github.com/rlserver/rlserver/internal/report/display"
)

// The size of the chart in SVG units, as in overview.html. The browser scales it to fit the page.
const (
	chartWidth  = 900
	chartHeight = 100
)

// chart plots allowed and denied decisions per second. The newest point is at the right edge.
type chart struct {
	Allowed, Denied string   // points of SVG polylines
	Ticks           []string // labels of the vertical axis, from the top down to 0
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

func newChart(history []adminapi.Point) chart {
	const intervals = 4
	peak := 0.0
	for _, p := range history {
		peak = max(peak, p.Allowed, p.Denied)
	}
	tick := roundUp(peak / intervals)
	line := func(value func(adminapi.Point) float64) string {
		points := make([]string, len(history))
		for i, p := range history {
			x := chartWidth * float64(i) / float64(len(history)-1)
			points[i] = fmt.Sprintf("%.1f,%.1f", x, chartHeight*(1-value(p)/(tick*intervals)))
		}
		return strings.Join(points, " ")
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
