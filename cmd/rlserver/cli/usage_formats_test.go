package cli

import (
	"strings"
	"testing"

	"github.com/rlserver/rlserver/report/activity"
)

func TestUsageCSVHasNoFormulaAtAnySeparator(t *testing.T) {
	var text strings.Builder
	w := newUsageWriter("csv", currentColumns{}, &text)
	w.add(&activity.Usage{Bucket: "a;=1+1", Policy: "p|=1", Limit: 5, ResetMS: -1})
	w.end(true)
	if want := `"a;=1+1","p|'=1",5,0,0,-1,0,,,,` + "\n"; text.String() != want {
		t.Errorf("got %swant %s", &text, want)
	}
}
