package backup

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/rlserver/rlserver/limit"
	"github.com/rlserver/rlserver/snapshot"
	"github.com/rlserver/rlserver/state"
)

// crashedNode returns the directory of a node that has run each change and written it to its journal.
func crashedNode(t *testing.T, changes ...func(*state.Store)) string {
	t.Helper()
	dir, store := t.TempDir(), must(newScratchStore(state.ForDisk))
	disk, _, err := snapshot.Open(snapshot.Config{FS: snapshot.Dir(dir), Store: store, Reserve: 1}, now)
	must(0, err)
	disk.Loaded()
	for i, change := range changes {
		change(store)
		disk.Write(now + int64(i))
	}
	disk.Abort()
	return dir
}

func TestReadDirs(t *testing.T) {
	spec := limit.Spec{Limit: 100, Window: 1000 * hour, Burst: 100}
	charge := func(key string, req limit.Request) func(*state.Store) {
		return func(s *state.Store) { must(s.Decide([]byte(key), spec, req, now)) }
	}
	a := crashedNode(t,
		charge("reset", limit.Request{Cost: 9}), func(s *state.Store) { s.Reset([]byte("reset"), now) },
		charge("more in a", limit.Request{Cost: 5}), charge("more in b", limit.Request{Cost: 1}),
		charge("{id}a", limit.Request{Cost: 1, ID: 7}), charge("torn", limit.Request{Cost: 1}))
	b := crashedNode(t,
		charge("more in a", limit.Request{Cost: 2}), charge("more in b", limit.Request{Cost: 6}),
		charge("{id}b", limit.Request{Cost: 1, ID: 8}))
	journal := must(filepath.Glob(filepath.Join(a, "*.journal")))[0]
	size := must(os.Stat(journal)).Size() - 1
	must(0, os.Truncate(journal, size))

	got := map[string]string{}
	must(0, ReadDirs([]string{a, b}, now+10, func(p Part) error {
		return ReadChunk(must(p.Decode()).Chunks[0], AsWritten, func(section *snapshot.Slot) error {
			for _, r := range section.Records {
				got[string(r.Key)] = fmt.Sprint(100 - limit.Remaining(r.Spec, &r.Bucket, now+10))
				if ids := r.Bucket.Reservations; ids != nil {
					got[string(r.Key)] += fmt.Sprint(", ID ", ids.InFlight()[0].ID)
				}
			}
			return nil
		})
	}))
	want := map[string]string{"more in a": "5", "more in b": "6", "{id}a": "1, ID 7", "{id}b": "1, ID 8"}
	if diff := cmp.Diff(want, got); diff != "" {
		t.Errorf("(-want +got):\n%s", diff)
	}
	if files := must(os.ReadDir(a)); len(files) != 1 || must(files[0].Info()).Size() != size {
		t.Errorf("the directory was changed: %v", files)
	}
}
