package recordfile

import (
	"regexp"
	"strconv"
	"strings"
	"time"

	"github.com/rlserver/rlserver/internal/base/calendar"
)

// dateOrders is a set of orders of day, month and year.
type dateOrders uint8

const (
	dayFirst dateOrders = 1 << iota
	monthFirst
	yearFirst
	anyOrder = dayFirst | monthFirst | yearFirst
)

type layoutGroup struct {
	orders  dateOrders
	layouts []string
}

// dateLayouts are the dates that spreadsheets and billing systems write.
var dateLayouts = [...]layoutGroup{
	{dayFirst, []string{"2/1/2006", "2-1-2006", "2/1/06", "2.1.2006", "2.1.06"}},
	{monthFirst, []string{"1/2/2006", "1-2-2006", "1/2/06"}},
	{yearFirst, []string{"06/01/02"}},
	{anyOrder, []string{
		"2006-1-2", "2006/1/2", "2006.1.2", "20060102",
		"2-Jan-2006", "2-Jan-06", "2 Jan 2006", "2 January 2006", "Jan 2, 2006", "January 2, 2006",
	}},
}

var timeLayouts = [...]string{"", " 15:04", " 15:04:05", " 3:04 PM", " 3:04:05 PM"}

var (
	// timeMark matches the T or the comma between a date and a time.
	timeMark = regexp.MustCompile(`(\d)(?:T|, )(\d+:)`)
	// unixSeconds needs nine digits, because 20260131 is a date and 46053 a spreadsheet's count of days.
	unixSeconds = regexp.MustCompile(`^([1-9]\d{8,9})(\.\d+)?$`)
	utcSuffix   = regexp.MustCompile(` ?(Z|UTC|GMT|\(UTC\))$`)
	// offsetSuffix needs a time before the offset, because 2026-01-12 ends like one.
	offsetSuffix = regexp.MustCompile(`^(.*:[\d.]+(?: [AP]M)?) ?(?:UTC|GMT)?([+-](?:0?\d|1[0-4]))(?::?([0-5]\d))?$`)
)

// reading is one meaning of a date.
type reading struct {
	time   time.Time
	orders dateOrders // in which the date has this meaning
}

// readDate returns the meanings of a date with an optional time. They are instants if the text has a zone, and
// otherwise local times as if their zone were UTC.
func readDate(text string) (all []reading, instant bool) {
	if t, ok := calendar.ParseAnchor(text); ok {
		return []reading{{t, anyOrder}}, false
	}
	if match := unixSeconds.FindStringSubmatch(text); match != nil {
		seconds, _ := strconv.ParseInt(match[1], 10, 64)
		return []reading{{time.Unix(seconds, 0), anyOrder}}, true
	}
	text, offset, instant := cutZone(strings.ToUpper(text))
	text = timeMark.ReplaceAllString(text, "$1 $2")
	if t, err := time.Parse(time.DateTime, text); err == nil { // the fast path for the timestamps of databases
		return []reading{{t.Add(-offset), anyOrder}}, instant
	}
	for _, clock := range timeLayouts {
		if strings.Count(clock, ":") != strings.Count(text, ":") {
			continue
		}
		for _, group := range dateLayouts {
			for _, date := range group.layouts {
				if t, err := time.Parse(date+clock, text); err == nil {
					all = append(all, reading{t.Add(-offset), group.orders})
				}
			}
		}
	}
	return all, instant
}

// cutZone removes Z, UTC or an offset from the end of a text in upper case.
func cutZone(text string) (local string, offset time.Duration, found bool) {
	local = utcSuffix.ReplaceAllString(text, "")
	match := offsetSuffix.FindStringSubmatch(local)
	if match == nil {
		return local, 0, local != text
	}
	offset, _ = time.ParseDuration(match[2] + "h0" + match[3] + "m") // such as -03h030m
	return match[1], offset, true
}
