package calendar

import (
	_ "embed"
	"strconv"
	"strings"
	"time"
	_ "time/tzdata" // for hosts without a time zone database

	"github.com/rlserver/rlserver/limit"
)

// The allowed anchors and zones, for error messages.
const (
	AnchorSyntax = "a date from 1970 to 2199 with an optional time and no offset, such as 2026-01-31 or 2026-01-31T09:00"
	ZoneSyntax   = "an IANA time zone name such as Europe/Berlin or UTC"
)

// MaxMonths is the longest period in months.
const MaxMonths = 12

// Period is the length of a calendar's windows.
type Period struct {
	Months int   // 1..MaxMonths, or 0 if Length defines the period
	Length int64 // nanoseconds; the nominal length if Months is set
}

// Months returns a period of n months. Its nominal length is 31 days a month, and 366 days a year.
func Months(n int) Period {
	return Period{Months: n, Length: min(int64(n)*int64(31*24*time.Hour), limit.MaxWindow)}
}

// ParsePeriod reads 1mo to 12mo, 1y, or a duration that satisfies limit.ValidWindow.
func ParsePeriod(text string) (_ Period, ok bool) {
	if text == "1y" {
		return Months(MaxMonths), true
	}
	if number, found := strings.CutSuffix(text, "mo"); found {
		n, err := strconv.Atoi(number)
		return Months(n), err == nil && n >= 1 && n <= MaxMonths
	}
	ns, ok := limit.ParseWindow([]byte(text))
	return Period{Length: ns}, ok && limit.ValidWindow(ns)
}

// String returns the canonical form of the period, which ParsePeriod reads.
func (p Period) String() string {
	switch p.Months {
	case 0:
		return limit.FormatWindow(p.Length)
	case MaxMonths:
		return "1y"
	}
	return strconv.Itoa(p.Months) + "mo"
}

const (
	minuteLayout = "2006-01-02T15:04"
	secondLayout = "2006-01-02T15:04:05"
)

// ParseAnchor reads a local date with an optional time, and returns it as if its zone were UTC.
func ParseAnchor(text string) (_ time.Time, ok bool) {
	text = strings.Replace(text, " ", "T", 1) // YAML may separate date and time with a space
	for _, layout := range [...]string{time.DateOnly, minuteLayout, secondLayout} {
		if len(text) == len(layout) {
			t, err := time.Parse(layout, text)
			return t, err == nil && t.Year() >= 1970 && t.Year() <= 2199
		}
	}
	return time.Time{}, false
}

// FormatAnchor returns the shortest text that ParseAnchor reads as t.
func FormatAnchor(t time.Time) string {
	switch {
	case t.Second() != 0:
		return t.Format(secondLayout)
	case t.Hour() != 0 || t.Minute() != 0:
		return t.Format(minuteLayout)
	}
	return t.Format(time.DateOnly)
}

// zoneNames lists the zones of time/tzdata, from $GOROOT/lib/time/zoneinfo.zip. time.LoadLocation
// also accepts names that exist only on this host, and other nodes could not load those.
//
//go:embed zones.txt
var zoneNames string

// ZoneName returns the IANA time zone name that equals name, ignoring case, or "" if there is none.
func ZoneName(name string) string {
	for line := range strings.Lines(zoneNames) {
		if known := strings.TrimSpace(line); len(known) == len(name) && strings.EqualFold(known, name) {
			return known
		}
	}
	return ""
}
