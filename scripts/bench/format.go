package main

import (
	"fmt"
	"math"
	"strconv"
	"strings"
)

// none is the table cell for a value that was not measured.
const none = "-"

// digits3 formats x with three significant digits, such as 1,760,000 or 12.3.
func digits3(x float64) string {
	if math.IsNaN(x) || math.IsInf(x, 0) {
		return none
	}
	if x == 0 {
		return "0"
	}
	x = round3(x)
	magnitude := int(math.Floor(math.Log10(math.Abs(x))))
	if magnitude >= 2 {
		return commas(int64(x))
	}
	return strconv.FormatFloat(x, 'f', min(2-magnitude, 3), 64)
}

// round3 rounds x to three significant digits.
func round3(x float64) float64 {
	x, _ = strconv.ParseFloat(strconv.FormatFloat(x, 'e', 2, 64), 64)
	return x
}

// commas formats n with thousands separators.
func commas(n int64) string {
	s := strconv.FormatInt(n, 10)
	sign := ""
	if n < 0 {
		sign, s = "-", s[1:]
	}
	var groups []string
	for ; len(s) > 3; s = s[:len(s)-3] {
		groups = append([]string{s[len(s)-3:]}, groups...)
	}
	return sign + strings.Join(append([]string{s}, groups...), ",")
}

// fixed formats x with the given number of decimal places.
func fixed(x float64, decimals int) string {
	if math.IsNaN(x) || math.IsInf(x, 0) {
		return none
	}
	return strconv.FormatFloat(x, 'f', decimals, 64)
}

// spread formats ratios as "median (minimum to maximum)", with two decimal places.
func spread(xs []float64) string {
	all := known(xs)
	switch len(all) {
	case 0:
		return none
	case 1:
		return fixed(all[0], 2)
	}
	return fmt.Sprintf("%s (%s to %s)", fixed(median(all), 2), fixed(all[0], 2), fixed(all[len(all)-1], 2))
}

// table formats a Markdown table, with all columns but the first aligned right. It returns "" if
// there are no rows.
func table(header []string, lines [][]string) string {
	if len(lines) == 0 {
		return ""
	}
	var b strings.Builder
	line := func(cols []string) { fmt.Fprintf(&b, "| %s |\n", strings.Join(cols, " | ")) }
	line(header)
	b.WriteString("|---|" + strings.Repeat("---:|", len(header)-1) + "\n")
	for _, cols := range lines {
		line(cols)
	}
	return b.String()
}
