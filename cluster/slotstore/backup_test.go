package slotstore

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/rlserver/rlserver/limit"
	"github.com/rlserver/rlserver/snapshot"
	"github.com/rlserver/rlserver/snapshot/backup"
	"github.com/rlserver/rlserver/state"
)

// testMembers is the network between two owners, "a" and "b", which own alternating slots at first.
type testMembers struct {
	now    int64
	owners map[string]*BackupOwner
	moved  map[uint16]string
	before func(id string) error // runs before each call
	after  func()                // runs when an owner checks its lease
}

func newTestMembers(t *testing.T, memory int64) *testMembers {
	t.Helper()
	m := &testMembers{now: 1e18, owners: map[string]*BackupOwner{}, moved: map[uint16]string{}}
	m.before, m.after = func(string) error { return nil }, func() {}
	for i, id := range []string{"a", "b"} {
		succeed := func() error { return nil }
		m.owners[id] = &BackupOwner{newTestStore(t, memory, &m.now).Store, succeed, testOwner{m, id}, succeed, uint64(i + 1)}
	}
	return m
}

func (m *testMembers) Owner(slot uint16) string {
	if id, moved := m.moved[slot]; moved {
		return id
	}
	return []string{"a", "b"}[slot/3%2]
}

func (m *testMembers) Call(_ context.Context, id string, request []byte) ([]byte, error) {
	if err := m.before(id); err != nil {
		return nil, err
	}
	return m.owners[id].Answer(request)
}

func (*testMembers) Safeguard() func([]uint16, func(error)) {
	return func(_ []uint16, done func(error)) { done(nil) }
}

// move hands a slot over to the other owner, and leaves a stale copy behind.
func (m *testMembers) move(slot uint16) {
	from := m.Owner(slot)
	m.moved[slot] = map[string]string{"a": "b", "b": "a"}[from]
	m.owners[from].buckets.Records(slot, m.now, func(_ int64, records []state.Record) {
		m.owners[m.moved[slot]].buckets.Install(slot, records, m.now, 0)
	})
}

// charge takes units of a key on its owner, and returns how many are used.
func (m *testMembers) charge(t *testing.T, key string, units int64) int64 {
	t.Helper()
	spec := limit.Spec{Limit: 100, Window: 1e16, Burst: 100}
	d, err := m.owners[m.Owner(state.Slot([]byte(key)))].buckets.Decide([]byte(key), spec, limit.Request{Cost: units}, m.now)
	if err != nil {
		t.Fatal(err)
	}
	return 100 - d.Remaining
}

type testOwner struct {
	*testMembers
	id string
}

func (o testOwner) Serve(slot uint16) (uint64, bool) { return 1, o.Owner(slot) == o.id }
func (o testOwner) Holds(slot uint16, _ uint64) bool { return o.Owner(slot) == o.id }
func (o testOwner) MayAnswer() bool {
	o.after()
	return true
}

// One slot has several chunks of buckets. It moves while it is read, and while it is restored.
func TestBackupAndRestoreWhileASlotMoves(t *testing.T) {
	from, to := newTestMembers(t, 1<<30), newTestMembers(t, 1<<30)
	var keys []string
	for i := range 40_000 {
		keys = append(keys, fmt.Sprint([]string{"{big}", "{big}", "{big}", "small"}[i%4], i))
		from.charge(t, keys[i], int64(1+i%100))
	}
	big, bigChunks := state.Slot([]byte("big")), 0
	var report backup.Report
	err := Backup{from}.Read(t.Context(), func(chunk []byte) error {
		if len(chunk) > chunkBytes*5/4 {
			t.Errorf("a chunk has %d bytes", len(chunk))
		}
		if strings.Contains(string(chunk), "{big}") {
			if bigChunks++; bigChunks == 1 {
				from.move(big)
				// The new owner has not received what the old one writes after the handover.
				to.after = func() { to.moved[big], to.after = from.Owner(big), func() {} }
			}
		}
		return Backup{to}.Restore(t.Context(), chunk, backup.Options{}, &report)
	})
	if err != nil || bigChunks < 3 || report.Buckets.Same == 0 {
		t.Fatalf("%v after %d chunks of the big slot: %+v", err, bigChunks, report)
	}
	for i, key := range keys {
		if used := to.charge(t, key, 0); used != int64(1+i%100) {
			t.Fatalf("%s has %d used units", key, used)
		}
	}
}

func TestBackupFailsWithoutAnOwner(t *testing.T) {
	m := newTestMembers(t, 1<<20)
	ctx, giveUp := context.WithCancel(t.Context())
	defer giveUp()
	attempts := 0
	m.before = func(id string) error {
		if id == "a" {
			return nil
		}
		if attempts++; attempts == 2 {
			giveUp()
		}
		return errors.New("b is down")
	}
	err := Backup{m}.Read(ctx, func([]byte) error { return nil })
	if err == nil || err.Error() != "slot 3 cannot be read: b is down" || attempts != 2 {
		t.Errorf("%v after %d attempts", err, attempts)
	}
}

func TestRestoreReportsWhatItCannotStore(t *testing.T) {
	from := newTestMembers(t, 1<<30)
	for i := range 100 {
		from.charge(t, fmt.Sprint("{x}", i), 1)
	}
	smallMemory, fullDisk := newTestMembers(t, 2000), newTestMembers(t, 1<<20)
	for _, owner := range fullDisk.owners {
		owner.flush = func() error { return snapshot.ErrReserve }
	}
	ended, end := context.WithCancel(t.Context()) // so that no step is repeated
	end()
	for want, to := range map[string]*testMembers{"raise --max-memory": smallMemory, "the disk is full": fullDisk} {
		err := Backup{from}.Read(t.Context(), func(chunk []byte) error {
			return Backup{to}.Restore(ended, chunk, backup.Options{}, &backup.Report{})
		})
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
}

func TestRestoreStopsWhenItsCallerGivesUp(t *testing.T) {
	from, to := newTestMembers(t, 1<<20), newTestMembers(t, 1<<20)
	for i := range 20 {
		from.charge(t, fmt.Sprint("key", i), 1)
	}
	ctx, giveUp := context.WithCancel(t.Context())
	calls := 0
	to.before = func(string) error {
		calls++
		giveUp()
		return nil
	}
	err := Backup{from}.Read(t.Context(), func(chunk []byte) error {
		return Backup{to}.Restore(ctx, chunk, backup.Options{}, &backup.Report{})
	})
	if !errors.Is(err, context.Canceled) || calls != 1 {
		t.Errorf("got %v after %d calls, want an end after the first", err, calls)
	}
}

// lateMembers learns only after its second call that slot 3 has gone from b to a.
type lateMembers struct {
	*testMembers
	calls int
}

func (m *lateMembers) Owner(slot uint16) string {
	if slot == 3 && m.calls < 2 {
		return "b"
	}
	return m.testMembers.Owner(slot)
}

func (m *lateMembers) Call(ctx context.Context, id string, request []byte) ([]byte, error) {
	m.calls++
	return m.testMembers.Call(ctx, id, request)
}

// The first reply has slot 3, although the asker does not know yet that it has no copy.
func TestBackupThroughALaggingNode(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := &lateMembers{testMembers: newTestMembers(t, 1<<20)}
		m.moved[3] = "a"
		errNoCopy := errors.New("no copy")
		check := func() error {
			if m.Owner(3) == "a" {
				return errNoCopy
			}
			return nil
		}
		err := Backup{m}.Checked(check).Read(t.Context(), func([]byte) error { return nil })
		if !errors.Is(err, errNoCopy) || !strings.HasPrefix(err.Error(), "slot 0 ") {
			t.Errorf("got %v, want a refusal of the first step", err)
		}
	})
}
