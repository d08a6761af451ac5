package listfile

import (
	"slices"
	"testing"
)

func TestAddressInBrackets(t *testing.T) {
	got, _, err := readBlocklist("[2001:db8::1]\n[2001:db8::2]:443\n[2001:db8::3] # a\n", Options{Exempt: true})
	if want := []string{"2001:db8::1", "2001:db8::2", "2001:db8::3"}; err != nil || !slices.Equal(got, want) {
		t.Errorf("got %q, %v; want %q", got, err, want)
	}
}
