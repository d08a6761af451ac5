package input

import (
	"errors"
	"regexp"
	"strconv"
	"strings"
)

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
