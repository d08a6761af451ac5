package accesslog

import (
	"math"
	"strconv"
	"strings"
	"time"
)

// setTime gives e the time at which its request began, which is when a limiter would have been asked.
//
// Envoy, Traefik, HAProxy, Apache and a Classic Load Balancer log the start. An Application Load Balancer has it in
// request_creation_time. nginx, Caddy and W3C logs have the end, so the request's duration is subtracted if the line has it.
func (p *parser) setTime(e *Entry) error {
	v := p.values
	if v[roleDate] != "" && strings.IndexByte(v[roleTime], ':') == len("09") {
		v[roleTime] = v[roleDate] + " " + v[roleTime]
	}
	logged := parseTime(v[roleTime])
	if year := logged.Year(); year < 1990 || year > 2200 {
		return unreadable("time", v[roleTime], "like 31/Jan/2026:09:00:00 +0000, ISO 8601 or Unix time, from 1990 to 2200")
	}
	e.precise = logged.Nanosecond() != 0 || strings.Contains(v[roleTime], ".")
	e.Time = logged.UnixNano()
	e.written = e.Time
	switch {
	case v[roleStartNS] != "":
		e.written += int64(parseDuration(v[roleDuration], time.Nanosecond))
	case v[roleStartMS] != "":
		e.written += int64(parseDuration(v[roleDuration], time.Millisecond))
	case p.namedTime: // the user may have chosen the start
	case e.precise:
		e.Time -= int64(p.durationUntil(logged))
	default: // a few milliseconds must not move a request into the previous second
		e.Time -= int64(p.durationUntil(logged).Round(time.Second))
	}
	return nil
}

// durationUntil returns how long the request took, in a line whose time is its end, or 0 if that is unknown.
// nginx, Caddy and Tomcat write seconds with a fraction. In their fields, a whole number may have any unit.
func (p *parser) durationUntil(end time.Time) time.Duration {
	switch v := p.values; {
	case v[roleCreated] != "":
		return plausible(float64(end.Sub(parseTime(v[roleCreated]))))
	case strings.Contains(v[roleSeconds], "."):
		return parseDuration(v[roleSeconds], time.Second)
	case v[roleCaddy] != "" && strings.Contains(v[roleDuration], "."):
		return parseDuration(v[roleDuration], time.Second)
	case v[roleEdge] != "" || strings.Contains(v[roleTaken], "."):
		return parseDuration(v[roleTaken], time.Second)
	default:
		return parseDuration(v[roleTaken], time.Millisecond) // IIS
	}
}

// parseDuration returns 0 if text is no plausible number of the unit.
func parseDuration(text string, unit time.Duration) time.Duration {
	if text == "" {
		return 0 // ParseFloat would allocate an error
	}
	n, _ := strconv.ParseFloat(text, 64)
	return plausible(math.Round(n * float64(unit)))
}

// plausible returns 0 for nanoseconds that no request takes.
func plausible(nanoseconds float64) time.Duration {
	const longest = 366 * 24 * time.Hour
	if nanoseconds > 0 && nanoseconds < float64(longest) {
		return time.Duration(nanoseconds)
	}
	return 0
}

// timeLayouts all accept a fraction of a second. A time without a zone is in UTC.
var timeLayouts = [...]string{
	"2/Jan/2006:15:04:05 -0700", time.RFC3339, "2006-01-02T15:04:05Z0700", "2006-01-02T15:04:05",
	"2006-01-02 15:04:05Z07:00", "2006-01-02 15:04:05 -0700", time.DateTime, "2006/01/02 15:04:05",
	"2/Jan/2006:15:04:05",
}

// parseTime returns the zero Time if text is none.
func parseTime(text string) time.Time {
	if !strings.Contains(text, ":") {
		return parseUnixTime(text)
	}
	for _, layout := range timeLayouts {
		if strings.Contains(layout, " ") != strings.Contains(text, " ") {
			continue // an error is slow
		}
		if t, err := time.ParseInLocation(layout, text, time.UTC); err == nil {
			return t
		}
	}
	return time.Time{}
}

// parseUnixTime tells seconds, milliseconds, microseconds and nanoseconds apart by their size.
func parseUnixTime(text string) time.Time {
	n, err := strconv.ParseFloat(text, 64)
	for perSecond := 1.0; err == nil && n > 0 && perSecond <= 1e9; perSecond *= 1000 {
		if n < 1e10*perSecond {
			return time.UnixMicro(int64(math.Round(n / perSecond * 1e6)))
		}
	}
	return time.Time{}
}
