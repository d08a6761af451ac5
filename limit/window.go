package limit

import (
	"math"
	"strconv"
)

const second = 1_000_000_000 // nanoseconds

// ParseWindow reads a duration and returns nanoseconds. Commands, policies and
// settings all use this grammar: a number of seconds (90), or numbers with the
// units w, d, h, m, s, ms, us and ns (1d, 1h30m, 1.5s). A sign may come first.
//
// It returns false if text is not a duration or does not fit 64 bits. It does not
// check the range; see ValidWindow.
func ParseWindow(text []byte) (int64, bool) {
	sign := int64(1)
	if len(text) > 0 && (text[0] == '-' || text[0] == '+') {
		if text[0] == '-' {
			sign = -1
		}
		text = text[1:]
	}
	total := int64(0)
	for first := true; first || len(text) > 0; first = false {
		ns, rest, ok := parseTerm(text, first)
		if !ok || ns > math.MaxInt64-total {
			return 0, false
		}
		total, text = total+ns, rest
	}
	return sign * total, true
}

// parseTerm reads one number and its unit, such as "30m". If the whole duration is a bare number,
// the unit is seconds.
func parseTerm(text []byte, first bool) (ns int64, rest []byte, ok bool) {
	i, whole := 0, int64(0)
	for ; i < len(text) && isDigit(text[i]); i++ {
		digit := int64(text[i] - '0')
		if whole >= math.MaxInt64/10 && whole > (math.MaxInt64-digit)/10 { // the first test saves the division
			return 0, nil, false
		}
		whole = whole*10 + digit
	}
	hasDigits := i > 0
	fraction, scale := int64(0), int64(1)
	if i < len(text) && text[i] == '.' {
		for i++; i < len(text) && isDigit(text[i]); i++ {
			hasDigits = true
			// Ignore decimal places that would overflow scale. They are far below a nanosecond.
			if scale < math.MaxInt64/10 {
				fraction, scale = fraction*10+int64(text[i]-'0'), scale*10
			}
		}
	}
	end := i
	for end < len(text) && !isDigit(text[end]) && text[end] != '.' {
		end++
	}
	unit := int64(second)
	if !first || i < len(text) {
		unit = unitLength(text[i:end])
	}
	sum := product(whole, unit)
	if fraction > 0 {
		part, _ := product(fraction, unit).quoRem(scale)
		sum = sum.plus64(part)
	}
	return int64(sum.lo), text[end:], hasDigits && unit > 0 && sum.atMost(wide{lo: math.MaxInt64})
}

func isDigit(c byte) bool { return c >= '0' && c <= '9' }

// unitLength returns the nanoseconds of a unit, or 0 if the unit is unknown.
func unitLength(unit []byte) int64 {
	switch string(unit) {
	case "w":
		return 7 * 24 * 3600 * second
	case "d":
		return 24 * 3600 * second
	case "h":
		return 3600 * second
	case "m":
		return 60 * second
	case "s":
		return second
	case "ms":
		return 1_000_000
	case "us", "\u00b5s", "\u03bcs": // the micro sign and the Greek mu
		return 1000
	case "ns":
		return 1
	}
	return 0
}

// ValidWindow reports whether ns nanoseconds are whole milliseconds from
// MinWindow to MaxWindow, as commands and policies require.
func ValidWindow(ns int64) bool { return ns >= MinWindow && ns <= MaxWindow && ns%MinWindow == 0 }

// FormatWindow writes ns nanoseconds, which must be whole milliseconds, as one
// whole number with the largest possible unit up to days. The Raft log stores this
// form, and every version can read it.
func FormatWindow(ns int64) string {
	for _, unit := range [...]string{"d", "h", "m", "s", "ms"} {
		if length := unitLength([]byte(unit)); ns%length == 0 {
			return strconv.FormatInt(ns/length, 10) + unit
		}
	}
	return strconv.FormatInt(ns, 10) + "ns"
}
