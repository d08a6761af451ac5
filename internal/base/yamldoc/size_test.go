package yamldoc

import (
	"strings"
	"testing"
)

func TestCheckSize(t *testing.T) {
	for _, c := range []struct {
		start, item, end string
		most             int
	}{
		{"[1", ",1", "]", MaxItems - 1},
		{`{"a":1`, `,"a":"\",[{:"`, "}", MaxItems/2 - 1},
		{"", "- 2001:db8::/48\n", "", MaxItems},
		{"", "-\u2028", "", MaxItems},
		{"", "a-b: c\n", "", MaxItems / 2},
		{"", "? a\n", "", MaxItems / 2},
		{"", "###\n", "", MaxItems},
		{"[", "'':1,", "]", MaxItems/3 - 1},
	} {
		text := c.start + strings.Repeat(c.item, c.most)
		if err := CheckSize([]byte(text + c.end)); err != nil {
			t.Errorf("%d times %q: %v", c.most, c.item, err)
		}
		if CheckSize([]byte(text+c.item+c.end)) == nil {
			t.Errorf("%d times %q are accepted", c.most+1, c.item)
		}
	}
}
