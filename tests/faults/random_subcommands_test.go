package faults_test

import (
	"bytes"
	"encoding/csv"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/rlserver/rlserver/internal/testing/servertest"
	"github.com/rlserver/rlserver/limit"
	"github.com/rlserver/rlserver/snapshot"
	"github.com/rlserver/rlserver/snapshot/backup"
	"github.com/rlserver/rlserver/tests/harness"
)

// subcommand runs one that asks n. It returns the standard output, or after a failure all output.
func (o *office) subcommand(n *harness.Node, name string, words ...string) (request, string) {
	q := request{period: instant(time.Now()), via: n.Name}
	flags := []string{"--url", "http://" + adminAddr(n), "--timeout", "4s"}
	result := harness.Run(o.t, slices.Concat(strings.Fields(name), flags, words)...)
	q.to, q.outcome = time.Now(), []outcome{executed, refused, unanswered}[result.Exit]
	o.note("rlserver %s %s through %s, since %s: %s %q", name, words, n.Name, clockTime(q.from), q.outcome, result.Stderr)
	if q.outcome != executed {
		return q, result.Stdout + result.Stderr
	}
	return q, result.Stdout
}

func (o *office) importRecords(n *harness.Node, file string) (request, string) {
	return o.subcommand(n, "clients import", servertest.WriteFile(o.t, "clients.csv", file))
}

// listUsage notes what rlserver usage shows of one policy. A client that it omits has used nothing.
func (o *office) listUsage(previous bool) bool {
	n := o.entrance(false)
	chosen := o.someAt(n, 1, anyone)
	if len(chosen) == 0 {
		return false
	}
	policy, bucket := o.drawPolicy(chosen[0])
	q, output := o.subcommand(n, "usage", policy, "--format", "csv", fmt.Sprint("--previous=", previous))
	if q.outcome != executed {
		return false
	}
	rows, err := csv.NewReader(strings.NewReader(output)).ReadAll()
	if err != nil {
		o.t.Errorf("%v in:\n%s", err, output)
	}
	used := map[string]int{}
	for _, row := range rows {
		units, _ := strconv.Atoi(row[3]) // the header has none
		used[row[0]] += units
	}
	for _, a := range o.customers {
		if slices.Contains(a.buckets(), bucket) {
			r := &reading{period: q.period, by: "rlserver usage", bucket: bucket, previous: previous, units: used[a.name]}
			a.readings = append(a.readings, r)
		}
	}
	return true
}

// savedBackup is a file, and what it has of each account.
type savedBackup struct {
	path     string
	readings map[*account][]*reading
	buckets  map[*plan]string // the results of bucketOf
}

// backup notes what a new backup has.
func (o *office) backup() bool {
	b := &savedBackup{path: filepath.Join(o.t.TempDir(), "backup"), readings: map[*account][]*reading{}, buckets: map[*plan]string{}}
	q, _ := o.subcommand(o.entrance(false), "backup", b.path)
	if q.outcome != executed {
		return false
	}
	current, previous, err := usedInBackup(b.path, q.to)
	if err != nil {
		o.t.Error(err)
	}
	for _, a := range o.ledger.accounts {
		for _, bucket := range a.buckets() {
			b.readings[a] = append(b.readings[a],
				&reading{period: q.period, by: "a backup", bucket: bucket, units: current[a.keyIn(bucket)]},
				&reading{period: q.period, by: "a backup", bucket: bucket, units: previous[a.keyIn(bucket)], previous: true})
		}
		a.readings = append(a.readings, b.readings[a]...)
		b.buckets[a.plan] = o.bucketOf(a.plan)
	}
	if o.knowsAllBuckets() {
		o.backups = append(o.backups, b)
	}
	return true
}

// usedInBackup returns the units of each bucket at now. state/DESIGN.md says how a previous window is stored.
func usedInBackup(path string, now time.Time) (current, previous map[string]int, _ error) {
	file, err := os.ReadFile(path)
	if err != nil {
		return nil, nil, err
	}
	reader, err := backup.NewReader(bytes.NewReader(file))
	if err != nil {
		return nil, nil, err
	}
	current, previous = map[string]int{}, map[string]int{}
	note := func(slot *snapshot.Slot) error {
		for _, r := range slot.Records {
			key, closed := strings.CutPrefix(nameInBackup(&r), "\x80\x80\x80\x00")
			switch units := int(limit.Used(r.Spec, &r.Bucket, now.UnixNano())); {
			case closed:
				previous[key] = max(previous[key], units)
			case units == 0 && r.Spec.Algorithm == limit.FixedWindow: // its window has ended
				previous[key] = max(previous[key], int(r.Bucket.B))
			default:
				current[key] = units
			}
		}
		return nil
	}
	return current, previous, reader.Each(func(part backup.Part) error {
		contents, err := part.Decode()
		for i := 0; err == nil && i < len(contents.Chunks); i++ {
			err = backup.ReadChunk(contents.Chunks[i], backup.AsWritten, note)
		}
		return err
	})
}

// restore loads the buckets of a backup. They bring their own request IDs, so no earlier reservation is settled.
func (o *office) restore() bool {
	if !o.knowsAllBuckets() {
		return false
	}
	b := pick(o.random, o.backups)
	q, _ := o.subcommand(o.entrance(false), "restore", "--only", "buckets", b.path)
	if q.outcome != refused {
		clear(o.reserved)
	}
	for a, readings := range b.readings {
		for _, saved := range readings {
			bucket := restoredIn(saved.bucket, b.buckets[a.plan], o.bucketOf(a.plan))
			if saved.units > 0 && bucket != "" {
				o.ledger.enter(a, &entry{request: q, action: restore, units: saved.units, bucket: bucket, source: saved})
			}
		}
	}
	return q.outcome == executed
}

// restoredIn returns the bucket that gets the counts of a backup's bucket, or "". Its plan's BUCKET was then, and is now. Counts
// follow their policy, and those that the backup has of the present bucket are then refused.
func restoredIn(bucket, then, now string) string {
	switch bucket {
	case then:
		return now
	case now:
		return ""
	}
	return bucket
}
