package cli

import (
	"strings"
	"testing"
)

func TestGrantWarnings(t *testing.T) {
	const quota = " LIMIT 10 WINDOW 1y ALGO fixed-window"
	o := newOperator(t, "pro TIER pro"+quota, "free TIER free BUCKET free"+quota, "swiss ATTR country ch"+quota,
		"own CLIENT other BUCKET own"+quota, "off MODE off BUCKET off"+quota, "search ENDPOINT /search ATTR team a"+quota,
		"small SCOPE s BUCKET both TIER free"+quota, "large SCOPE s BUCKET both TIER pro"+quota)
	o.do("RL.CLIENT.SET", "c0004", "TIER", "pro", "ATTR", "country", "de")
	for arguments, want := range map[string]string{
		"c0004 5 --policy pro":    "",
		"c0004 5 --policy search": "", // a request can bring both
		"c0004 5 --policy small":  "", // the grant belongs to the shared bucket
		"c0O04 0 --policy pro":    "",
		"c0O04 5 --policy pro":    `no record is named "c0O04"`,
		"c0004 5 --policy free":   `"free" needs TIER free`,
		"c0004 5 --policy swiss":  `"swiss" needs ATTR country ch`,
		"c0004 5 --policy own":    `"own" needs CLIENT other`,
		"c0004 5 --policy off":    `"off" has MODE off`,
	} {
		got := o.run(strings.Fields("grant " + arguments)...)
		if got.code != 0 || !strings.Contains(got.stderr, want) || (want == "") != (got.stderr == "") {
			t.Errorf("grant %s: got %+v, want the warning %q", arguments, got, want)
		}
	}
}
