package recordfile

import (
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/rlserver/rlserver/internal/calendar"
)

// dateLayouts are the dates that spreadsheets write. With dots, the day is first in all countries.
var dateLayouts = [...]string{
	"2006-1-2", "2006/1/2", "2006.1.2", "20060102", "2.1.2006", "2.1.06",
	"2/1/2006", "1/2/2006", "2-1-2006", "1-2-2006", "2/1/06", "1/2/06", "06/01/02",
	"2-Jan-2006", "2-Jan-06", "2 Jan 2006", "2 January 2006", "Jan 2, 2006", "January 2, 2006",
}

var timeLayouts = [...]string{"", " 15:04", " 15:04:05", " 3:04 PM", " 3:04:05 PM"}

// timeMark matches the T between a date and a time.
var timeMark = regexp.MustCompile(`(\d)T(\d)`)

// readAnchor returns a date with an optional time as records store it, or "" for "". It drops fractions
// of a second.
func readAnchor(text string) (string, error) {
	if text == "" {
		return "", nil
	}
	whole, fraction, _ := strings.Cut(text, ".")
	if len(whole) == len(time.DateTime) && strings.Trim(fraction, "0123456789") == "" {
		text = whole // so that the timestamps of databases take the fast path
	}
	if t, ok := calendar.ParseAnchor(text); ok {
		return calendar.FormatAnchor(t), nil
	}
	spaced := timeMark.ReplaceAllString(strings.ToUpper(text), "$1 $2")
	var meanings []string
	for _, clock := range timeLayouts {
		if strings.Count(clock, ":") != strings.Count(spaced, ":") {
			continue
		}
		for _, date := range dateLayouts {
			t, err := time.Parse(date+clock, spaced)
			if err == nil && !slices.Contains(meanings, calendar.FormatAnchor(t)) {
				meanings = append(meanings, calendar.FormatAnchor(t))
			}
		}
	}
	switch len(meanings) {
	case 0:
		return "", errors.New("must be " + calendar.AnchorSyntax)
	case 1:
		return meanings[0], nil
	}
	return "", fmt.Errorf("%s is ambiguous; write %s", text, strings.Join(meanings, " or "))
}
