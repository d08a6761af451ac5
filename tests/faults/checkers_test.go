package faults_test

import (
	"encoding/binary"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/rlserver/rlserver/internal/testing/faultinject"
	"github.com/rlserver/rlserver/tests/harness"
)

// TestFaultCheckers gives made-up records to the checks on which the fault tests rely. They must
// detect a slot with two owners, an exceeded rate limit, and requests that run concurrently.
func TestFaultCheckers(t *testing.T) {
	const second = int64(time.Second)
	write := func(folder, process string, all ...faultinject.Record) {
		t.Helper()
		text, err := binary.Append(nil, binary.LittleEndian, all)
		if err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(filepath.Join(folder, process), text, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	for _, row := range []struct {
		name          string
		first, second []faultinject.Record
		want          int
	}{
		{
			"a lease that ended first",
			[]faultinject.Record{{At: 0, Until: second}, {At: 0, Version: 5, Slot: 7, Serves: true}},
			[]faultinject.Record{{At: 0, Until: 9 * second}, {At: second, Version: 6, Slot: 7, Serves: true}},
			0,
		},
		{
			"a lease that had not ended",
			[]faultinject.Record{{At: 0, Until: second}, {At: 0, Version: 5, Slot: 7, Serves: true}, {At: second / 2, Until: 3 * second / 2}},
			[]faultinject.Record{{At: 0, Until: 9 * second}, {At: second, Version: 6, Slot: 7, Serves: true}},
			1,
		},
		{
			"a slot that was handed over",
			[]faultinject.Record{{At: 0, Until: 9 * second}, {At: 0, Version: 5, Slot: 7, Serves: true}, {At: second, Version: 5, Slot: 7}},
			[]faultinject.Record{{At: 0, Until: 9 * second}, {At: second + 1, Version: 6, Slot: 7, Serves: true}},
			0,
		},
		{
			"a slot that was taken too early",
			[]faultinject.Record{{At: 0, Until: 9 * second}, {At: 0, Version: 5, Slot: 7, Serves: true}, {At: second + 1, Version: 5, Slot: 7}},
			[]faultinject.Record{{At: 0, Until: 9 * second}, {At: second, Version: 6, Slot: 7, Serves: true}},
			1,
		},
		{
			"a process that ended before its lease",
			[]faultinject.Record{{At: 0, Until: 9 * second}, {At: 0, Version: 5, Slot: 7, Serves: true}, {At: second}},
			[]faultinject.Record{{At: 0, Until: 9 * second}, {At: second + 1, Version: 6, Slot: 7, Serves: true}},
			0,
		},
		{
			"another slot",
			[]faultinject.Record{{At: 0, Until: 9 * second}, {At: 0, Version: 5, Slot: 7, Serves: true}},
			[]faultinject.Record{{At: 0, Until: 9 * second}, {At: 0, Version: 6, Slot: 8, Serves: true}},
			0,
		},
	} {
		folder := t.TempDir()
		write(folder, "n1_1", row.first...)
		write(folder, "n2_1", row.second...)
		if doubles, _ := harness.FindOverlaps(harness.ReadServed(t, folder)); len(doubles) != row.want {
			t.Errorf("%s: %q, want %d", row.name, doubles, row.want)
		}
	}

	var passed []harness.Admission
	at := time.Now()
	for i := range testLimit + 10 {
		at = at.Add(time.Duration(max(i-testLimit+1, 0)) * time.Millisecond)
		passed = append(passed, harness.Admission{Sent: at, Answered: at})
	}
	if over := maxExcess(passed); over < 7 || over > 10 {
		t.Errorf("%d too many passed, want most of 10", over)
	}
	if most := maxOverlap([]hold{{at, at.Add(2)}, {at.Add(1), at.Add(3)}, {at.Add(2), at.Add(4)}}); most != 2 {
		t.Errorf("%d holds overlap, want 2", most)
	}
	if over := maxExcess(passed[:testLimit]); over != 0 {
		t.Errorf("%d requests exceed the limit", over)
	}
}
