package policy

import (
	"strings"

	"github.com/rlserver/rlserver/internal/base/calendar"
	"github.com/rlserver/rlserver/limit"
)

func (p *Policy) period() calendar.Period { return calendar.Period{Months: p.Months, Length: p.Window} }

// WindowText returns the value of the policy's WINDOW option, such as 90s or 1mo.
func (p *Policy) WindowText() string { return p.period().String() }

// calendarWord returns the name and value of the first option that makes p's windows follow a
// calendar: a WINDOW in months, ANCHOR or ZONE. Both results are empty if p has none of them.
func (p *Policy) calendarWord() (word, value string) {
	switch {
	case p.Months != 0:
		return "WINDOW", p.WindowText()
	case p.Anchor != "":
		return "ANCHOR", p.Anchor
	case p.Zone != "":
		return "ZONE", p.Zone
	}
	return "", ""
}

// compileCalendar validates and normalizes ANCHOR and ZONE, and adds the calendar to the spec.
func compileCalendar(r *Rule) (err error) {
	if r.Anchor, err = normalAnchor(r.Anchor); err != nil {
		return err
	}
	if r.Zone != "" {
		name := calendar.ZoneName(r.Zone)
		if name == "" {
			return invalidf("ZONE", "must be %s, got %s", calendar.ZoneSyntax, quote(r.Zone))
		}
		r.Zone = name
	}
	word, value := r.calendarWord()
	if word == "" {
		return nil
	}
	if r.Algorithm != limit.FixedWindow {
		return invalidf(word, "%s needs ALGO fixed-window, the only algorithm with calendar windows; got %s", value, r.Algorithm)
	}
	if r.Spec.Calendar, err = calendar.New(r.period(), r.Anchor, r.Zone); err != nil {
		return invalidf(word, "%s cannot be used: %v", value, err)
	}
	return nil
}

// normalAnchor validates the value of ANCHOR, which may be empty, and returns its shortest form.
func normalAnchor(text string) (string, error) {
	if text == "" {
		return "", nil
	}
	anchor, ok := calendar.ParseAnchor(text)
	if !ok {
		return "", invalidf("ANCHOR", "must be %s, got %s", calendar.AnchorSyntax, quote(text))
	}
	return calendar.FormatAnchor(anchor), nil
}

// calendarWarnings returns warnings about WINDOW and ZONE values that are easy to misread, such as
// 1m, which is a minute and not a month.
func (r *Rule) calendarWarnings() (all []Warning) {
	if r.Spec.Calendar == nil {
		return nil
	}
	switch window := r.WindowText(); window {
	case "1m":
		all = append(all, r.warning("WINDOW", "WINDOW 1m is one minute; use 1mo for one month"))
	case "30d", "31d", "365d", "366d":
		all = append(all, r.warning("WINDOW", "WINDOW "+window+" does not always begin on the same date; use 1mo or 1y for calendar months or years"))
	}
	switch {
	case r.Zone == "EST", r.Zone == "MST":
		all = append(all, r.warning("ZONE", "ZONE "+r.Zone+" has no daylight saving time; to follow local clocks, name a city such as America/New_York"))
	case strings.HasPrefix(r.Zone, "Etc/GMT") && strings.ContainsAny(r.Zone, "123456789"):
		actual := strings.NewReplacer("Etc/GMT+", "UTC-", "Etc/GMT-", "UTC+").Replace(r.Zone)
		all = append(all, r.warning("ZONE", "ZONE "+r.Zone+" is "+actual+", because these names have the opposite sign"))
	}
	return all
}
