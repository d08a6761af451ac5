// Package calendar divides time into windows that follow the calendar of a time zone.
//
// The text of a calendar is its period (the window length), its anchor (a local time at which a
// window begins) and its zone, separated by single spaces:
//
//	1mo 2026-01-31T09:00 Europe/Berlin
//
// Files store this text and nodes exchange it, so its meaning must not change.
//
// A change needs a test case with daylight saving time.
package calendar

import (
	"cmp"
	"fmt"
	"runtime"
	"strings"
	"sync"
	"time"
	"weak"

	"github.com/rlserver/rlserver/limit"
)

// MaxText is the maximum length of a calendar's text, in bytes.
const MaxText = 128

// DefaultAnchor is the date from which windows are counted if no anchor is given. It is a Monday and
// January 1, so weekly windows begin on Mondays and yearly windows with the year.
const DefaultAnchor = "2024-01-01"

// registry holds the calendars in use. Its pointers are weak, so unused calendars are freed.
type registry struct {
	mu        sync.RWMutex
	calendars map[string]weak.Pointer[limit.Calendar] // by canonical text
	zones     map[string]*time.Location
}

// shared is the registry of the whole process. Specs are compared with ==, so equal calendars must
// have the same pointer, whether they come from policies, files or other nodes.
var shared = registry{
	calendars: map[string]weak.Pointer[limit.Calendar]{},
	zones:     map[string]*time.Location{},
}

// New returns the calendar in which a window begins at anchor, a local time in zone. An empty
// anchor means Monday, January 1, 2024, and an empty zone means UTC.
func New(period Period, anchor, zone string) (*limit.Calendar, error) {
	return Parse(period.String() + " " + cmp.Or(anchor, DefaultAnchor) + " " + cmp.Or(zone, "UTC"))
}

// SameDates reports whether windows of that many months begin on the same day of the same months, and
// at the same time, with both anchors. Each is a result of FormatAnchor, or empty.
func SameDates(months int, anchor, other string) bool {
	a, _ := ParseAnchor(cmp.Or(anchor, DefaultAnchor))
	b, _ := ParseAnchor(cmp.Or(other, DefaultAnchor))
	apart := 12*(b.Year()-a.Year()) + int(b.Month()-a.Month())
	return apart%months == 0 && a.AddDate(0, apart, 0).Equal(b)
}

// HasMonths reports whether c, which may be nil, has windows of whole months.
func HasMonths(c *limit.Calendar) bool {
	if c == nil {
		return false
	}
	period, _ := ParsePeriod(c.Text[:strings.IndexByte(c.Text, ' ')])
	return period.Months != 0
}

// WithAnchor returns the calendar with the period and zone of c, and with anchor, a result of FormatAnchor.
// For any other anchor it returns c.
func WithAnchor(c *limit.Calendar, anchor []byte) *limit.Calendar {
	period := c.Text[:strings.IndexByte(c.Text, ' ')+1]
	zone := c.Text[strings.LastIndexByte(c.Text, ' '):]
	anchored, _ := Parse(period + string(anchor) + zone)
	return cmp.Or(anchored, c)
}

// Parse returns the calendar that text defines. Calendars with the same period, anchor and zone
// share one pointer. Parsing the Text of a calendar that is in use does not allocate.
func Parse(text string) (*limit.Calendar, error) {
	if len(text) > MaxText {
		return nil, fmt.Errorf("calendar must be at most %d bytes, got %d", MaxText, len(text))
	}
	shared.mu.RLock()
	known := shared.calendars[text]
	shared.mu.RUnlock()
	if c := known.Value(); c != nil {
		return c, nil
	}
	// Pass a copy, so that text does not escape to the heap and callers need not allocate it.
	return shared.add(strings.Clone(text))
}

// add parses text and registers its calendar, unless an equal calendar is in use.
func (r *registry) add(text string) (*limit.Calendar, error) {
	parts := strings.Split(text, " ")
	if len(parts) != 3 {
		return nil, fmt.Errorf("calendar must be a period, an anchor and a zone, got %q", text)
	}
	period, ok := ParsePeriod(parts[0])
	if !ok {
		return nil, fmt.Errorf("calendar period must be 1ms to 366d, 1mo to 12mo or 1y, got %q", parts[0])
	}
	anchor, ok := ParseAnchor(parts[1])
	if !ok {
		return nil, fmt.Errorf("calendar anchor must be %s, got %q", AnchorSyntax, parts[1])
	}
	name := parts[2]
	text = period.String() + " " + FormatAnchor(anchor) + " " + name

	r.mu.Lock()
	defer r.mu.Unlock()
	if c := r.calendars[text].Value(); c != nil {
		return c, nil
	}
	if r.zones[name] == nil {
		if ZoneName(name) != name || name == "" {
			return nil, fmt.Errorf("calendar zone must be %s, got %q", ZoneSyntax, name)
		}
		zone, err := time.LoadLocation(name)
		if err != nil {
			return nil, err
		}
		r.zones[name] = zone
	}
	c := &limit.Calendar{Text: text, Window: newSchedule(period, anchor, r.zones[name]).window}
	r.calendars[text] = weak.Make(c)
	runtime.AddCleanup(c, r.remove, text)
	return c, nil
}

// remove deletes the entry of a freed calendar, unless a new calendar has replaced it.
func (r *registry) remove(text string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.calendars[text].Value() == nil {
		delete(r.calendars, text)
	}
}
