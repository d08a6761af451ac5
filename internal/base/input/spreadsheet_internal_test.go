package input

import "testing"

func TestMayNeedQuotesMissesNothing(t *testing.T) {
	parts := []string{"", "a", "0", " ", ":", ",", `"`, "\r", "\n", ";", "|", "\t", "-", "=", "+", "@", "＝", "＠"}
	for _, a := range parts {
		for _, b := range parts {
			for _, c := range parts {
				if cell := a + b + c; needsQuotes.MatchString(cell) && !mayNeedQuotes(cell) {
					t.Errorf("%q needs quotes", cell)
				}
			}
		}
	}
}
