package input

import (
	"fmt"
	"testing"
)

func TestPercent(t *testing.T) {
	for text, want := range map[string]int64{"0": 0, "80": 8000, " 80 % ": 8000, "99.5%": 9950, "0.08%": 8, "9999.99%": 999_999} {
		if got, err := Percent(text); got != want || err != nil {
			t.Errorf("%q: got %d, %v; want %d", text, got, err, want)
		}
	}
	for _, text := range []string{"", "%", "0.8", "-1%", "1e2", "10000%", "1.234%", "80%%"} {
		if got, err := Percent(text); err == nil {
			t.Errorf("%q: got %d", text, got)
		}
	}
}

func FuzzPercent(f *testing.F) {
	f.Add("99.5%")
	f.Fuzz(func(t *testing.T, text string) {
		if n, err := Percent(text); err == nil {
			if again, err := Percent(fmt.Sprintf("%d.%02d%%", n/100, n%100)); again != n || err != nil {
				t.Errorf("%q is %d, and then %d, %v", text, n, again, err)
			}
		}
	})
}
