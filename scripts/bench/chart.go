package main

import (
	"errors"
	"fmt"
	"html"
	"math"
	"slices"
	"strings"
)

// The README's chart shows the region of one suite.
const (
	chartSuite = "existing"
	chartFile  = "docs/cpu.svg"
)

// The chart's layout, in pixels.
const (
	chartWidth = 720
	chartTop   = 64
	margin     = 16
	axisLeft   = 210
	axisWidth  = 420
	lineHeight = 22
)

const (
	tickStep  = 5 // µs
	ourColor  = "#0969da"
	peerColor = "#8c959f"
)

// bar is one line of the chart. A heading has only a name.
type bar struct {
	name, figure string
	micros       float64
}

// readBars returns a heading for each table of the region, and a bar for each row.
func readBars(tables [][][]string) (bars []bar, err error) {
	for _, lines := range tables {
		column := slices.Index(lines[0], cpuPerMillion)
		if column < 0 {
			return nil, fmt.Errorf("the table %q has no CPU times", lines[0][0])
		}
		heading := "Pipelines of " + strings.TrimPrefix(lines[0][0], "pipeline ") + " requests"
		if lines[0][0] == pipelineTitle(1) {
			heading = "One request at a time on each connection"
		}
		bars = append(bars, bar{name: heading})
		for _, line := range lines[1:] {
			b := bar{name: line[0], figure: line[column]}
			if _, err := fmt.Sscan(strings.ReplaceAll(b.figure, ",", ""), &b.micros); err != nil {
				return nil, fmt.Errorf("the CPU time of %s: %w", b.name, err)
			}
			bars = append(bars, b)
		}
	}
	if len(bars) == 0 {
		return nil, errors.New("there are no figures to draw")
	}
	return bars, nil
}

// drawChart returns an SVG with every CPU time of the region, on one axis from zero.
// It has its own background, so that it is readable on a dark page too.
func drawChart(region string) (string, error) {
	run, tables := splitResults(region)
	bars, err := readBars(tables)
	if err != nil {
		return "", err
	}
	axisEnd := float64(tickStep)
	for _, b := range bars {
		axisEnd = max(axisEnd, tickStep*math.Ceil(b.micros/tickStep))
	}
	bottom := chartTop + lineHeight*len(bars)
	keys := run[strings.LastIndex(run, "\n")+1:]

	var svg strings.Builder
	add := func(format string, args ...any) { fmt.Fprintf(&svg, format+"\n", args...) }
	text := func(x float64, y int, style, words string) {
		add(`<text x="%.0f" y="%d"%s>%s</text>`, x, y, style, html.EscapeString(words))
	}
	const bold, centered = ` font-weight="bold"`, ` text-anchor="middle"`
	add(`<svg xmlns="http://www.w3.org/2000/svg" width="%d" height="%d"`, chartWidth, bottom+56)
	add(`  viewBox="0 0 %d %d" font-family="sans-serif" font-size="13" fill="#1f2328">`, chartWidth, bottom+56)
	add(`<rect width="100%%" height="100%%" rx="6" fill="#fff"/>`)
	text(margin, 28, bold+` font-size="16"`, "CPU time of one server for a request, on "+strings.TrimSuffix(keys, "."))
	text(margin, 48, "", "Shorter is better. INCR only counts, and the others enforce a limit.")
	for i, b := range bars {
		y := chartTop + lineHeight*i
		if b.figure == "" {
			text(margin, y+16, bold, b.name)
			continue
		}
		color := peerColor
		if strings.HasPrefix(b.name, string(rlserver)) {
			color = ourColor
		}
		width := axisWidth * b.micros / axisEnd
		text(axisLeft-8, y+15, ` text-anchor="end"`, b.name)
		add(`<rect x="%d" y="%d" width="%.1f" height="16" fill="%s"/>`, axisLeft, y+2, width, color)
		text(axisLeft+width+6, y+15, "", b.figure)
	}
	add(`<path d="M%d %dh%d" stroke="#1f2328"/>`, axisLeft, bottom+4, axisWidth)
	for tick := 0.0; tick <= axisEnd; tick += tickStep {
		x := axisLeft + axisWidth*tick/axisEnd
		add(`<path d="M%.0f %dv4" stroke="#1f2328"/>`, x, bottom+4)
		text(x, bottom+22, centered, fixed(tick, 0))
	}
	text(axisLeft+axisWidth/2, bottom+42, centered, "µs of CPU time per request, median of the rounds")
	return svg.String() + "</svg>\n", nil
}
