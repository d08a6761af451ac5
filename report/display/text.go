// Package display formats names, numbers and policies for operators.
//
// A change needs a row in TestNumbers.
// This package is not part of the API, and may change in any release.
package display

import (
	"fmt"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"
)

// Readable escapes a binary key for display. Printable characters stay, a backslash is doubled, and
// the rest becomes an escape such as \n, \x00 or \u202e. Text direction marks and zero-width
// characters are escaped too, so they cannot make one key look like another.
func Readable(key string) string {
	var b strings.Builder
	for len(key) > 0 {
		r, size := utf8.DecodeRuneInString(key)
		switch {
		case r == utf8.RuneError && size == 1, r < ' ' && r != '\n' && r != '\r' && r != '\t', r == 0x7f:
			fmt.Fprintf(&b, `\x%02x`, key[0])
		case r == '\\':
			b.WriteString(`\\`)
		case strconv.IsPrint(r):
			b.WriteRune(r)
		default:
			quoted := strconv.QuoteRuneToASCII(r)
			b.WriteString(quoted[1 : len(quoted)-1])
		}
		key = key[size:]
	}
	return b.String()
}

// Count formats n with commas between thousands. Negative numbers become 0.
func Count[N int64 | uint64](n N) string {
	digits := strconv.FormatUint(uint64(max(n, 0)), 10)
	for i := len(digits) - 3; i > 0; i -= 3 {
		digits = digits[:i] + "," + digits[i:]
	}
	return digits
}

// Rate formats a rate with one decimal below 100, and otherwise as an integer.
func Rate(perSecond float64) string {
	if perSecond > 0 && perSecond < 99.95 {
		return strconv.FormatFloat(perSecond, 'f', 1, 64)
	}
	return Count(uint64(perSecond + 0.5))
}

// Percent formats a fraction from 0 to 1 as a percentage. It never rounds to 0 or 100, and
// returns "< 0.1" or "> 99.9" instead.
func Percent(fraction float64) string {
	switch {
	case fraction > 0 && fraction < 0.001:
		return "< 0.1"
	case fraction < 1 && fraction > 0.999:
		return "> 99.9"
	}
	return strings.TrimSuffix(strconv.FormatFloat(fraction*100, 'f', 1, 64), ".0")
}

// Bytes formats a size such as "1.5 GB". Units are powers of 1,024, as in --max-memory.
func Bytes(bytes int64) string {
	units := []string{"bytes", "KB", "MB", "GB", "TB"}
	value := float64(max(bytes, 0))
	for value >= 1024 && len(units) > 1 {
		value, units = value/1024, units[1:]
	}
	decimals := 0
	if value < 99.95 && units[0] != "bytes" {
		decimals = 1
	}
	return strings.TrimSuffix(strconv.FormatFloat(value, 'f', decimals, 64), ".0") + " " + units[0]
}

// Duration formats d in its two largest units, such as "3d 4h", "12m 5s" or "8s".
func Duration(d time.Duration) string {
	const day = 24 * time.Hour
	switch {
	case d >= day:
		return fmt.Sprintf("%dd %dh", d/day, d%day/time.Hour)
	case d >= time.Hour:
		return fmt.Sprintf("%dh %dm", d/time.Hour, d%time.Hour/time.Minute)
	case d >= time.Minute:
		return fmt.Sprintf("%dm %ds", d/time.Minute, d%time.Minute/time.Second)
	}
	return fmt.Sprintf("%ds", max(d, 0)/time.Second)
}

// Ago says how long before now a time was. Both are Unix nanoseconds.
func Ago(at, now int64) string { return Duration(time.Duration(now-at)) + " ago" }

// Time formats Unix nanoseconds as a date and time in UTC.
func Time(at int64) string { return time.Unix(0, at).UTC().Format(time.DateTime) + " UTC" }

// Wait formats a wait in milliseconds, rounded up to whole seconds.
func Wait(ms int64) string { return Duration(time.Duration((ms+999)/1000) * time.Second) }

// Plural formats a number with a noun, such as "2 slots".
func Plural(n int, noun string) string {
	if n != 1 {
		noun += "s"
	}
	return fmt.Sprint(n, " ", noun)
}

// Fraction returns the fraction of limit that is used.
func Fraction(used, limit int64) float64 { return float64(used) / float64(max(limit, 1)) }

// NamesShown is the number of addresses or nodes that a finding or a verdict lists.
const NamesShown = 3

// List joins the first names, at most the given number, and says how many more there are.
func List(names []string, most int) string {
	if len(names) > most {
		return fmt.Sprintf("%s and %d more", strings.Join(names[:most], ", "), len(names)-most)
	}
	return strings.Join(names, ", ")
}

// Grant describes a grant that lasts until end, in Unix nanoseconds.
func Grant(units int64, bucket string, end int64) string {
	return fmt.Sprintf("%s more units of %s until %s", Count(units), bucket, Time(end))
}

// ShortWindow ends every warning about a change that moves the dates on which the windows of a quota begin.
const ShortWindow = "; a short window can then give all included units again"

// StaysRevoked ends the sentence about a revoked API key that an import or a restore leaves out.
const StaysRevoked = " stays revoked; only rlserver clients set adds it again"
