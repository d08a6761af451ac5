package pagecache

import (
	"bytes"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
)

// Synced data survives a power loss. Each unsynced sector is entirely old or entirely new, and
// repeated runs produce old, new and mixed pages.
func TestFileAfterPowerLoss(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 1))
	var f File
	f.WriteAt(bytes.Repeat([]byte("o"), 3*page), 0)
	f.Sync()
	f.WriteAt(bytes.Repeat([]byte("n"), 2*page), page)
	f.WriteAt([]byte("behind a gap"), 4*page)
	f.Truncate(4*page + 6)
	seen := map[string]bool{}
	for range 200 {
		got := f.AfterPowerLoss(r).Bytes()
		if len(got) < 3*page || len(got) > 4*page+6 || string(got[:page]) != strings.Repeat("o", page) {
			t.Fatalf("%d bytes: %.20q", len(got), got)
		}
		for at := page; at < 3*page; at += page {
			for i := at; i < at+page; i += sector {
				if s := string(got[i : i+sector]); s != strings.Repeat("o", sector) && s != strings.Repeat("n", sector) {
					t.Fatalf("partially written sector: %.600q", s)
				}
			}
			seen[string(slices.Compact(slices.Clone(got[at:at+page])))] = true
		}
		seen[strings.Trim(string(got[3*page:]), "\x00")] = true
	}
	for _, want := range []string{"o", "n", "on", "no", "", "behind"} {
		if !seen[want] {
			t.Errorf("%q was never found", want)
		}
	}
	if got := string(f.Bytes()[4*page:]); got != "behind" {
		t.Errorf("the file itself has changed: %q", got)
	}
}

// Data removed by an unsynced Truncate may reappear after a power loss, but not when the file is
// extended again.
func TestFileShortened(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 1))
	var f File
	f.WriteAt([]byte("before"), 0)
	f.Sync()
	f.Truncate(2)
	f.Truncate(4)
	if got := string(f.Bytes()); got != "be\x00\x00" {
		t.Errorf("%q", got)
	}
	seen := map[string]bool{}
	for range 200 {
		seen[string(f.AfterPowerLoss(r).Bytes())] = true
	}
	if !seen["before"] || !seen["be\x00\x00"] || len(seen) > 6 {
		t.Errorf("%q", slices.Collect(maps.Keys(seen)))
	}
}

// A power loss keeps a prefix of the unsynced directory operations, and every prefix occurs.
func TestNamesAfterPowerLoss(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 1))
	var n Names[int]
	n.Put("a", 1)
	n.Sync()
	n.Put("b", 2)
	n.Rename("b", "a")
	n.Remove("a")
	seen := map[string]int{}
	for range 200 {
		after := n.AfterPowerLoss(r, func(i int) int { return 10 * i })
		seen[strings.Join(slices.Sorted(maps.Keys(after.All())), "")+string(rune('0'+after.All()["a"]/10))]++
	}
	if len(seen) != 4 || seen["a1"] == 0 || seen["ab1"] == 0 || seen["a2"] == 0 || seen["0"] == 0 {
		t.Errorf("%v", seen)
	}
}
