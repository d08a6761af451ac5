package harness

import (
	"fmt"
	"testing"

	"github.com/rlserver/rlserver/cluster"
)

// Node a serves slot 7 with a lease until 10. Then b starts to serve it at the time 5, unless a case changes that.
func TestAssertOneOwner(t *testing.T) {
	const twoOwners = "broken invariant: b starts to serve slot 7 under version 2, while a serves it under version 1"
	type scene struct {
		a, b   *cluster.Serving
		aEnded func()
		now    int64
	}
	for name, c := range map[string]struct {
		before, after func(*scene)
		want          string
	}{
		"both have a lease":      {want: twoOwners},
		"a has stopped serving":  {before: func(s *scene) { s.a.Slot(7, 1, false) }},
		"a stops an old version": {before: func(s *scene) { s.a.Slot(7, 9, false) }, want: twoOwners},
		"a has ended":            {before: func(s *scene) { s.aEnded() }},
		"a's lease has expired":  {before: func(s *scene) { s.now = 10 }},
		"b has no lease":         {before: func(s *scene) { s.b.Lease(0) }},
		"b gets its lease later": {before: func(s *scene) { s.b.Lease(0) }, after: func(s *scene) { s.b.Lease(20) }, want: twoOwners},
	} {
		t.Run(name, func(t *testing.T) {
			defer func() {
				if got := recover(); (got != nil || c.want != "") && fmt.Sprint(got) != c.want {
					t.Errorf("got the panic %v, want %q", got, c.want)
				}
			}()
			silent := cluster.Serving{Slot: func(uint16, uint64, bool) {}, Lease: func(int64) {}}
			s, folder := &scene{a: new(silent), b: new(silent), now: 5}, t.TempDir()
			s.aEnded = assertOneOwner(s.a, folder, "a", func() int64 { return s.now })
			assertOneOwner(s.b, folder, "b", func() int64 { return s.now })
			s.a.Lease(10)
			s.a.Slot(7, 1, true)
			s.b.Lease(20)
			if c.before != nil {
				c.before(s)
			}
			s.b.Slot(7, 2, true)
			if c.after != nil {
				c.after(s)
			}
		})
	}
}
