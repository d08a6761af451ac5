package history

import (
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"
	"testing"

	"github.com/rlserver/rlserver/limit"
	"github.com/rlserver/rlserver/policy"
)

func limited(units string, clients ...string) Value {
	return Value{}.with(limitWord, units).with(clientWord, clients...)
}

func policyEdit(before, after Value) Edit {
	return newEdit(Key{Kind: Policy, Name: "p"}, before, after)
}

func recordEdit(bytes int) Edit {
	return newEdit(Key{Kind: Record, Name: "acme"}, nil, Value{}.with(tierWord, strings.Repeat("x", bytes)))
}

func changes(l *Log) []Change { return slices.Collect(l.Before(math.MaxUint64)) }

func TestFrequentChangesLeavePolicies(t *testing.T) {
	for name, c := range map[string]struct {
		edit Edit
		kept int
	}{
		"records":       {recordEdit(1), 10_000},
		"large records": {recordEdit(1 << 20), 47},
		"blocks":        {policyEdit(nil, limited("0", "a")), 2000},
		"lists":         {policyEdit(limited("5", "a", "b"), limited("5", "a", "c")), 2000},
	} {
		var l Log
		l.Add(Origin{}, []Edit{policyEdit(limited("5", "a"), limited("5", "b")), policyEdit(nil, limited("0", "a"))})
		l.Add(Origin{}, []Edit{c.edit})
		early := l
		for range c.kept + 5 {
			l.Add(Origin{}, []Edit{c.edit})
		}
		first, ok := l.Get(1)
		if got := len(changes(&l)) - 1; !ok || first.Irreversible() != nil || got != c.kept {
			t.Errorf("%s: %d are kept, want %d; the policy: %v, %v", name, got, c.kept, ok, first.Irreversible())
		}
		if got := changes(&early); len(got) != 2 || got[0].ID != 2 {
			t.Errorf("%s: a copy has changed", name)
		}
	}
}

func TestBatches(t *testing.T) {
	var l Log
	var ids []uint64
	for _, o := range []Origin{
		{User: "ada", Batch: "b"},
		{User: "bob", Batch: "b"},
		{User: "ada"},
		{User: "ada"},
		{User: "ada", Batch: "b", Time: batchTime - 1},
		{User: "ada", Batch: "b", Time: batchTime},
	} {
		ids = append(ids, l.Add(o, []Edit{recordEdit(1)}))
	}
	if got := fmt.Sprint(ids); got != "[1 2 3 4 1 5]" {
		t.Error(got)
	}
}

func TestIncompleteChangesCannotBeUndone(t *testing.T) {
	for batch, omitted := range map[string]int{"same": 60, "": 1} {
		var l Log
		l.Add(Origin{Batch: "same"}, []Edit{policyEdit(nil, limited("5")), recordEdit(1)})
		for range 60 {
			l.Add(Origin{Batch: batch}, []Edit{recordEdit(1 << 20)})
		}
		if c, _ := l.Get(1); !errors.Is(c.Irreversible(), errTooLarge) || c.Omitted() != (Counts{Record: omitted}) {
			t.Errorf("batch %q: %v, %v", batch, c.Irreversible(), c.Omitted())
		}
	}
}

func TestFrequentResetsLeaveQuotas(t *testing.T) {
	day, err := policy.ReadOne([]byte(`{"limit": 5, "window": "1d"}`), "day", limit.Bounds{})
	if err != nil {
		t.Fatal(err)
	}
	view := (&policy.View{}).Set(day)
	var flood, all Resets
	for range 5000 {
		flood.Note(Origin{}, []Erased{{Bucket: "used", Units: 1}, {Bucket: "full"}}, view)
	}
	all.Merge(flood)
	all.Note(Origin{}, []Erased{{Policy: "day", Units: 3}}, view)
	all.Merge(flood)
	var l Log
	l.AddResets(all)
	buckets, quota := 0, l.last
	for _, c := range changes(&l) {
		buckets += len(slices.Collect(c.Edits())) + c.Omitted()[Bucket]
	}
	if size := len(AppendResets(nil, all)); buckets != 10_001 || size > pendingBytes {
		t.Errorf("%d buckets in %d bytes", buckets, size)
	}
	for range 5 {
		l.AddResets(flood)
	}
	if c, _ := l.Get(quota); !errors.Is(c.Irreversible(), errReset) || len(changes(&l)) != 1001 {
		t.Errorf("%v, %d changes", c.Irreversible(), len(changes(&l)))
	}
}

func TestEditTexts(t *testing.T) {
	for want, e := range map[string]Edit{
		"~ policy p  LIMIT 5 -> 6, also CLIENT b":    policyEdit(limited("5", "a"), limited("6", "a", "b")),
		"~ policy p  CLIENT b removed":               policyEdit(limited("5", "a", "b"), limited("5", "a")),
		"~ policy p  CLIENT rearranged":              policyEdit(limited("5", "a", "c"), limited("5", "c", "a")),
		`- policy p  LIMIT 5 CLIENT "\x1c" (secret)`: policyEdit(limited("5", "\x1c", mask("x")), nil),
		"= policy p  has its old value already":      policyEdit(nil, nil),
	} {
		if e.String() != want || e.Concerns("b") != strings.Contains(want, "CLIENT b") || e.Concerns("c") {
			t.Errorf("%s, want %s; concerns b %v, c %v", e, want, e.Concerns("b"), e.Concerns("c"))
		}
	}
}
