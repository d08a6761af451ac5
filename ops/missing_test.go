package ops

import (
	"context"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rlserver/rlserver/report/activity"
)

// The takeover comes while the page is read.
func TestPageAfterATakeover(t *testing.T) {
	for name, test := range map[string]struct {
		coming, incomplete bool
		lasts              time.Duration
		reads              int
		waited             time.Duration
		refused, warned    bool
	}{
		"the nodes are dead":        {lasts: time.Hour, reads: 1, refused: true},
		"the caller goes ahead":     {lasts: time.Hour, incomplete: true, reads: 1, warned: true},
		"the replica reports":       {lasts: time.Second, coming: true, reads: 2, waited: time.Second},
		"the replica never reports": {lasts: time.Hour, coming: true, reads: 1, waited: copyPatience, refused: true},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				start, reads := time.Now(), 0
				core := &Core{Missing: func() activity.Missing {
					if reads == 0 || time.Since(start) >= test.lasts {
						return activity.Missing{}
					}
					return activity.Missing{Slots: 7, Nodes: []string{"n4", "n\x1b"}, Coming: test.coming}
				}}
				list := func(context.Context, string, string) (activity.UsagePage, error) {
					reads++
					return activity.UsagePage{}, nil
				}
				core.Buckets = listedBuckets{list: list}
				page, err := core.exactness("the list", test.incomplete).page(t.Context(), "month", "", false)
				if reads != test.reads || time.Since(start) != test.waited {
					t.Errorf("got %d reads in %s", reads, time.Since(start))
				}
				if (KindOf(err) == Conflict) != test.refused || (page.Warning != "") != test.warned {
					t.Errorf("got the error %v and the warning %q", err, page.Warning)
				}
				if strings.Contains(page.Warning, "\x1b") {
					t.Errorf("the warning has a control character: %q", page.Warning)
				}
			})
		})
	}
}
