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
