package recordfile

import (
	"cmp"
	"errors"
	"fmt"
	"math/bits"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/rlserver/rlserver/internal/base/calendar"
)

var errNoDate = errors.New("must be a date from 1970 to 2199 with an optional time and Z, UTC or an offset, " +
	"such as 2026-01-31 or 2026-01-31T09:00+01:00, or Unix seconds")

var errAmbiguous = errors.New("is ambiguous")

const maxKnownDates = 20_000

var (
	// utcHeader matches "Created (UTC)" and created_utc, but not "Created (UTC+1)".
	utcHeader = regexp.MustCompile(`(?i)[ _(\[](UTC|GMT)[)\]]?$`)
	// dottedDate has the day first in all countries, so it says nothing about the other dates.
	dottedDate = regexp.MustCompile(`^\d+\.`)
)

// anchorReader is the state of reading the column anchor.
type anchorReader struct {
	given   dateOrders // by --date-order, or 0
	settled dateOrders // by all dates of the file, or 0
	inUTC   bool       // the header says so
	zone    func() (*time.Location, error)
	known   map[string]string // results of read, because many clients share a date

	ruledOut   dateOrders // by the dates so far
	witness    string     // the last date that ruled out an order, and its line
	conflict   error      // about the first date that ruled out all the rest
	hasOrder   bool       // some date does not fit every order
	ambiguous  bool       // some date was refused for its several meanings
	hasInstant bool
}

// read returns a date with an optional time as records store it, or "" for "". It drops fractions of a second.
func (r *anchorReader) read(text string, line int) (string, error) {
	if anchor, ok := r.known[text]; ok || text == "" {
		return anchor, nil
	}
	readings, instant := readDate(text)
	if len(readings) == 0 {
		return "", errNoDate
	}
	zone := time.UTC
	if instant || r.inUTC {
		r.hasInstant = true
		if local, err := r.zone(); err == nil { // Read reports the error, once for all rows
			zone = local
		}
	}
	orders := cmp.Or(r.given, anyOrder)
	if !dottedDate.MatchString(text) {
		r.learn(readings, text, line)
		orders = cmp.Or(r.settled, orders)
	}
	var meanings []string
	for _, one := range readings {
		r.hasOrder = r.hasOrder || one.orders != anyOrder
		anchor := calendar.FormatAnchor(one.time.In(zone))
		if one.orders&orders != 0 && !slices.Contains(meanings, anchor) {
			meanings = append(meanings, anchor)
		}
	}
	switch len(meanings) {
	case 0:
		return "", fmt.Errorf("%s is not in the order of --date-order", text)
	case 1:
		if len(r.known) < maxKnownDates {
			r.known[strings.Clone(text)] = meanings[0] // text would keep its whole row in memory
		}
		return meanings[0], nil
	}
	r.ambiguous = true
	return "", fmt.Errorf("%s %w; write %s, or import with --date-order dmy, mdy or ymd",
		text, errAmbiguous, strings.Join(meanings, " or "))
}

// learn rules out the orders in which a date has no meaning.
func (r *anchorReader) learn(readings []reading, text string, line int) {
	impossible := anyOrder
	for _, one := range readings {
		impossible &^= one.orders
	}
	if impossible&^r.ruledOut == 0 {
		return
	}
	r.ruledOut |= impossible
	date := fmt.Sprintf("%s in line %d", text, line)
	if r.ruledOut == anyOrder {
		r.conflict = fmt.Errorf("the anchors %s and %s have day and month in different orders", r.witness, date)
	}
	r.witness = date
}

// settleDates reads the ambiguous anchors again, because the date that settles the order may be the last.
func (f *File) settleDates() {
	if left := anyOrder &^ f.anchors.ruledOut; f.anchors.ambiguous && bits.OnesCount8(uint8(left)) == 1 {
		f.anchors.settled = left
	}
	f.undated.drain(func(row *Change) {
		var err error
		if *row.Anchor, err = f.anchors.read(*row.Anchor, row.Line); err != nil {
			f.problems.Add(row.Line, fmt.Errorf("%s %w", anchorColumn, err))
		} else if err := f.add(row); err != nil {
			f.problems.Add(row.Line, err)
		}
	})
}

// checkAnchors judges the column as a whole. Mixed orders are an error only if some date depends on the order.
func (f *File) checkAnchors() error {
	r := &f.anchors
	switch {
	case r.conflict != nil && r.ambiguous:
		return fmt.Errorf("%w; write all dates in one order", r.conflict)
	case r.conflict != nil:
		f.notef("%v", r.conflict)
	case r.settled != 0:
		f.notef("all anchors are read in the order of %s", r.witness)
	case r.given != 0 && !r.hasOrder && len(r.known) > 0:
		return errors.New("--date-order has no effect, because no anchor is written like 03/04/2026; leave it out")
	}
	if !r.hasInstant {
		return nil
	}
	zone, err := r.zone()
	if err == nil && zone != time.UTC {
		f.notef("anchors are converted to the time of %s; later windows follow its clocks and its calendar, "+
			"not those of UTC", zone)
	}
	return err
}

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
