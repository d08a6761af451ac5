package backup

import (
	"bytes"
	"errors"
	"flag"
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/rlserver/rlserver/limit"
	"github.com/rlserver/rlserver/policy"
	"github.com/rlserver/rlserver/policy/envoyconfig"
	"github.com/rlserver/rlserver/snapshot"
	"github.com/rlserver/rlserver/state"
)

var rewrite = flag.Bool("rewrite", false, "create the golden file")

const (
	hour = int64(3600e9)
	now  = 500_000 * hour
)

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

// viewOf returns the policies in a YAML list.
func viewOf(list string) *policy.View {
	set, _, err := policy.CheckSet(strings.NewReader("policies: ["+list+"]"), limit.DefaultBounds())
	return (&policy.View{}).Set(must(set, err)...)
}

func recordsOf(changes ...policy.RecordChange) *policy.Records {
	records := (*policy.Records)(nil).Copy()
	for i := range changes {
		must(records.Apply(&changes[i], 1, now))
	}
	return records
}

func keyHashes(secret string) []policy.KeyHash {
	return []policy.KeyHash{must(policy.HashKey([]byte(secret)))}
}

func chunkOf(slot uint16, records ...state.Record) []byte {
	var chunk bytes.Buffer
	w := must(snapshot.NewWriter(&chunk, snapshot.Header{Written: now}))
	must(0, errors.Join(w.Slot(&snapshot.Slot{Slot: slot, Written: now, Records: records}), w.End()))
	return chunk.Bytes()
}

func spent(key string) state.Record {
	spec := limit.Spec{Limit: 10, Window: hour, Burst: 10}
	return state.Record{Key: []byte(key), Spec: spec, Bucket: limit.Spent(spec, now)}
}

// sample returns a backup with every kind of part.
func sample() []byte {
	records := recordsOf(policy.RecordChange{
		Name: "acme", Tier: new("pro"), Anchor: new("2026-01-31"), Attrs: map[string]string{"region": "eu"},
		AddKeys: keyHashes("secret"),
	})
	must(records.SetGrant(policy.Grant{Client: "acme", Bucket: "monthly", Units: 5, From: now, End: now + hour}))
	view := viewOf("{name: monthly, limit: 9, window: 1mo, algo: fixed-window}").WithRecords(records)
	var file bytes.Buffer
	w := NewWriter(&file, Header{Written: now, Node: "n1"})
	w.Replicated(view, envoyconfig.NewSet([]*envoyconfig.Domain{must(envoyconfig.Compile("domain: edge # all\n"))}))
	must(0, errors.Join(w.Buckets(chunkOf(state.Slot([]byte("k\xff")), spent("k\xff"))), w.End()))
	return file.Bytes()
}

// describe returns a line for each item of a backup.
func describe(file []byte) (lines []string, err error) {
	r, err := NewReader(bytes.NewReader(file))
	if err != nil {
		return nil, err
	}
	lines = []string{fmt.Sprint(r.Header.Written, " ", r.Header.Node)}
	err = r.Each(func(p Part) error {
		c, err := p.Decode()
		if err != nil {
			return err
		}
		for _, rule := range c.Policies {
			lines = append(lines, policy.Change{Name: rule.Name, New: rule}.String())
		}
		for _, d := range c.Domains {
			lines = append(lines, d.Text)
		}
		for _, change := range c.Clients {
			record, _ := recordsOf(change).Get(change.Name)
			lines = append(lines, fmt.Sprintf("%s %s %s %v %.8s", record.Name, record.Tier, record.Anchor, record.Attrs, record.Keys))
		}
		for _, g := range c.Grants {
			lines = append(lines, fmt.Sprint(g))
		}
		if c.Buckets > 0 {
			lines = append(lines, fmt.Sprint(c.Buckets, " bucket, up to ", c.Percent, "%"))
		}
		return nil
	})
	return lines, err
}

// Every later release must read the golden file, so it never changes.
func TestFormat1(t *testing.T) {
	const golden = "testdata/format-1.backup"
	if *rewrite {
		must(0, os.WriteFile(golden, sample(), 0o600))
	}
	want := []string{
		"1800000000000000000 n1",
		"+ monthly  LIMIT 9 WINDOW 1mo ALGO fixed-window",
		"domain: edge # all\n",
		"acme pro 2026-01-31 map[region:eu] [2bb80d53]",
		"{acme monthly 5 1800000000000000000 1800003600000000000}",
		"1 bucket, up to 14%",
	}
	for _, file := range [][]byte{must(os.ReadFile(golden)), sample()} {
		if diff := cmp.Diff(want, must(describe(file))); diff != "" {
			t.Errorf("(-want +got):\n%s", diff)
		}
	}
}

// A date that waits goes on waiting after a restore, until its time has come.
func TestFormat2(t *testing.T) {
	const golden = "testdata/format-2.backup"
	view := (&policy.View{}).WithRecords(recordsOf(
		policy.RecordChange{Name: "acme", Anchor: new("2026-01-31")},
		policy.RecordChange{Name: "acme", Anchor: new("2026-01-10"), Until: now + hour}))
	var written bytes.Buffer
	w := NewWriter(&written, Header{Written: now, WaitingDates: HasWaitingDates(view, now)})
	w.Replicated(view, nil)
	must(0, w.End())
	if *rewrite {
		must(0, os.WriteFile(golden, written.Bytes(), 0o600))
	}
	for _, file := range [][]byte{must(os.ReadFile(golden)), written.Bytes()} {
		r := must(NewReader(bytes.NewReader(file)))
		var got []string
		must(0, r.Each(func(p Part) error {
			c := must(p.Decode())
			for _, restored := range []int64{now, now + hour} {
				record, _ := recordsOf(c.WithFormerDates(c.Clients, nil, restored)...).Get("acme")
				got = append(got, fmt.Sprint(record.Anchor, " after ", record.Former, " at ", record.Until))
			}
			return nil
		}))
		want := []string{"2026-01-10 after 2026-01-31 at 1800003600000000000", "2026-01-10 after  at 0"}
		if diff := cmp.Diff(want, got); diff != "" || file[len(Magic)] != 2 {
			t.Errorf("format %d (-want +got):\n%s", file[len(Magic)], diff)
		}
	}
}

func TestAnyDamageIsFound(t *testing.T) {
	file := sample()
	for i := range file {
		flipped := bytes.Clone(file)
		flipped[i] ^= 1 << (i % 8)
		for what, damaged := range map[string][]byte{
			"cut": file[:i], "flipped": flipped, "missing": append(file[:i:i], file[i+1:]...),
		} {
			if _, err := describe(damaged); err == nil {
				t.Fatalf("byte %d is %s, and the backup was accepted", i, what)
			}
		}
	}
}

func TestReadErrors(t *testing.T) {
	with := func(write func(*Writer)) []byte {
		var file bytes.Buffer
		w := NewWriter(&file, Header{})
		write(w)
		must(0, w.End())
		return file.Bytes()
	}
	item := func(kind Kind, item string) []byte { return with(func(w *Writer) { w.add(kind, []byte(item)) }) }
	for want, file := range map[string][]byte{
		"it is not a backup":          []byte("policies: []\n"),
		"stops after 0 bytes":         nil,
		"has format 3, and this":      []byte(Magic + "\x03"),
		"other data follows its end":  append(sample(), '\n'),
		"could not finish the backup": with(func(w *Writer) { w.Fail(errors.New("slot 5")) }),
		"unknown kind 99":             item(99, "x"),
		"EXPIRES must be a time":      item(KindPolicies, `{"name": "a", "limit": 0, "expires": "1h"}`),
		"both deleted and changed":    item(KindClients, `{"name": "a", "delete": true}`),
		"a grant is invalid":          item(KindGrants, `{"client": "a", "bucket": "b", "units": -1}`),
		"a key of another slot":       item(KindBuckets, string(chunkOf(1, spent("k")))),
		"has a deletion":              item(KindBuckets, string(chunkOf(1, state.Record{Gone: true, All: true}))),
	} {
		if _, err := describe(file); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
}

// Policies that share their buckets stay in one part, because they can only change together.
func TestPartsAreBounded(t *testing.T) {
	view := &policy.View{}
	for i := range 4000 {
		p := policy.Policy{Name: fmt.Sprint(i), Bucket: fmt.Sprint("b", i%2000), Limit: 1, Window: hour}
		p.Client = fmt.Sprint(strings.Repeat("c", 500), i)
		view = view.Set(must(policy.Compile(p, limit.DefaultBounds())))
	}
	var file bytes.Buffer
	w := NewWriter(&file, Header{})
	w.Replicated(view, nil)
	must(0, w.End())
	total, parts := 0, 0
	must(0, must(NewReader(&file)).Each(func(p Part) error {
		rules := must(p.Decode()).Policies
		if len(p.items) > fullPart+2000 || len(byBucket(rules))*2 != len(rules) {
			t.Errorf("a part has %d bytes, and %d policies of %d buckets", len(p.items), len(rules), len(byBucket(rules)))
		}
		total, parts = total+len(rules), parts+1
		return nil
	}))
	if total != 4000 || parts != 3 {
		t.Errorf("%d policies in %d parts", total, parts)
	}
}

// The checksums keep a fuzzer from reaching the items of a file, so each input is also read as a part.
func FuzzRead(f *testing.F) {
	f.Add(byte(0), sample())
	must(0, must(NewReader(bytes.NewReader(sample()))).Each(func(p Part) error {
		f.Add(byte(p.Kind), bytes.Clone(p.items))
		return nil
	}))
	f.Fuzz(func(t *testing.T, kind byte, data []byte) {
		if _, err := describe(data); err == nil && !bytes.HasPrefix(data, []byte(Magic)) {
			t.Errorf("%q was accepted", data)
		}
		if c, err := (&Part{Kind(kind), data}).Decode(); err == nil {
			p := Planner{Force: true, Now: now, Bounds: limit.DefaultBounds(), Report: &Report{}}
			if _, err := (&policy.View{}).Apply(p.Policies(&policy.View{}, c.Policies), 1); err != nil {
				t.Errorf("the planned changes are refused: %v", err)
			}
		}
	})
}
