package input

import (
	"errors"
	"math/big"
	"regexp"
	"strconv"
	"strings"
	"time"

	"github.com/rlserver/rlserver/limit"
)

var (
	decimal  = regexp.MustCompile(`^[+-]?\d+(_\d+)*(\.\d*)?([eE][+-]?\d{1,3})?$`)
	prefixed = regexp.MustCompile(`^[+-]?0[xXoObB][[:xdigit:]_]+$`)
	// ambiguous matches numbers such as 5.000. They are refused, because 5.000 is five in some
	// countries and five thousand in others.
	ambiguous = regexp.MustCompile(`^[+-]?[1-9]\d{0,2}\.\d{3}$`)
)

// maxNumber is the length limit of a number, in bytes.
const maxNumber = 100

// Int reads a whole number: 1000, 1_000, 1000.0, 1e3 or 0x3e8. Leading zeros do
// not make it octal. Int never rounds, and it refuses the ambiguous 1,000 and 1.000.
func Int(text string) (int64, error) {
	if n, err := strconv.ParseInt(text, 10, 64); err == nil {
		return n, nil
	}
	n, ok := scaled(text, 1)
	if !ok {
		return 0, errors.New("want a whole number")
	}
	return n, nil
}

// scaled parses text as a number, which may have a fraction, and multiplies it by unit. It reports
// false if text is invalid, or if the product is not a whole number that fits an int64.
func scaled(text string, unit int64) (int64, bool) {
	text = strings.TrimSpace(text)
	if len(text) > maxNumber || ambiguous.MatchString(text) || !decimal.MatchString(text) && !prefixed.MatchString(text) {
		return 0, false
	}
	n, ok := new(big.Rat).SetString(text)
	if !ok {
		return 0, false
	}
	n.Mul(n, big.NewRat(unit, 1))
	return n.Num().Int64(), n.IsInt() && n.Num().IsInt64()
}

// Bytes reads a size of up to 2^62 bytes with the units of redis.conf: 100, 64kb
// or 1.5gb. 1kb is 1024 bytes, and 1k is 1000.
func Bytes(text string) (int64, error) {
	number, unit := strings.ToLower(strings.TrimSpace(text)), int64(1)
	for name, size := range map[string]int64{"kb": 1 << 10, "mb": 1 << 20, "gb": 1 << 30, "k": 1e3, "m": 1e6, "g": 1e9} {
		if rest, found := strings.CutSuffix(number, name); found {
			number, unit = rest, size
			break
		}
	}
	n, ok := scaled(number, unit)
	if !ok || n < 0 || n > 1<<62 {
		return 0, errors.New("want a number of bytes such as 1048576, 64kb, 1mb or 2gb")
	}
	return n, nil
}

// Duration reads a time span such as 1500ms, 5m or 1d. A number without a unit means seconds. The
// syntax is that of limit.ParseWindow.
func Duration(text string) (time.Duration, error) {
	ns, ok := limit.ParseWindow([]byte(strings.TrimSpace(text)))
	if !ok {
		return 0, errors.New("want a time such as 1500ms, 1s, 5m or 1h")
	}
	return time.Duration(ns), nil
}

// Bool reads true, yes, on, t, y or 1 and their opposites, in any case.
func Bool(text string) (bool, error) {
	switch strings.ToLower(strings.TrimSpace(text)) {
	case "true", "yes", "on", "t", "y", "1":
		return true, nil
	case "false", "no", "off", "f", "n", "0":
		return false, nil
	}
	return false, errors.New("want true or false, yes or no, on or off")
}

// IsTemplate reports whether text contains a template variable that was not replaced.
func IsTemplate(text string) bool {
	return strings.Contains(text, "${") || strings.Contains(text, "{{") || text == "<no value>"
}

// percentage matches 80, 80% and 99.5%. It does not match 0.8, which may mean 80% or 0.8%.
var percentage = regexp.MustCompile(`^(\d{1,4})(?:(?:\.(\d{1,2}))? ?%)?$`)

// Percent reads a percentage below 10,000%, and returns it in hundredths of a percent.
func Percent(text string) (int64, error) {
	parts := percentage.FindStringSubmatch(strings.TrimSpace(text))
	if parts == nil {
		return 0, errors.New("must be a percentage from 0% to 9999.99%, such as 80% or 99.5%")
	}
	return strconv.ParseInt(parts[1]+(parts[2] + "00")[:2], 10, 64)
}

// UsualFallback returns the value of ONERROR that fail_open or fail_closed stands for, ignoring case, and any other
// word as it is. API gateways commonly use these two. fail_open is local, so that an outage does not lift the limit.
func UsualFallback(word string) string {
	switch strings.ToLower(word) {
	case "fail_open":
		return "local"
	case "fail_closed":
		return "closed"
	}
	return word
}
