package upgrade_test

import (
	"flag"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/rlserver/rlserver/internal/testing/servertest"
)

var releaseToWrite = flag.String("release", "", "the `version` whose fixtures TestWriteFixtures writes")

// release is a build of a released version.
type release struct {
	program string
	level   int // its feature level
	// keepsCounts says that it accepts the mistakes of quotaTable, and keeps counts for their undo. A later release
	// refuses them, or lets a billing date wait, which forbids a rollback.
	keepsCounts bool
}

// buildRelease builds a version that scripts/last-release knows, with flags of go build.
func buildRelease(t *testing.T, version string, flags ...string) release {
	t.Helper()
	source := servertest.Release(t, "../..", version)
	bin := filepath.Join(source, "bin"+strings.Join(flags, ""))
	must(t, servertest.Build(source, "./cmd/rlserver", bin, flags...))
	r := release{program: filepath.Join(bin, "rlserver")}

	c := newProcesses(t, r, 1)
	c.start(c.nodes...)
	r.level = c.number(c.nodes[0], clusterStatus, "feature_level")
	r.keepsCounts = r.level < 12
	c.stop(syscall.SIGKILL, c.nodes...)
	return r
}

// writer writes one fixture.
type writer struct {
	release

	t    *testing.T
	path string // without an ending
}

// TestWriteFixtures lets a release write those of its fixtures that are missing in testdata.
func TestWriteFixtures(t *testing.T) {
	if *releaseToWrite == "" {
		t.Skip("it runs only with -release VERSION")
	}
	r := buildRelease(t, *releaseToWrite)
	for _, f := range []struct {
		name    string
		applies bool
		write   func(writer)
	}{
		{"stopped-node", true, func(w writer) { writeDirectories(w, 1, syscall.SIGTERM) }},
		{"killed-cluster", true, func(w writer) { writeDirectories(w, 3, syscall.SIGKILL) }},
		{"killed-node", r.level >= 10, func(w writer) { writeDirectories(w, 1, syscall.SIGKILL) }},
		{"conditions", r.level == 5, writeConditions},
		{"secrets", r.level == 10, writeSecrets},
		{"backup", r.level >= 6, writeBackup},
		{"awaited-counts", r.level == 7 || r.level >= 10, writeAwaited},
		{"init", r.level >= 9, writeInit},
		{"nginx-init", r.level == 10, writeNginxInit},
	} {
		path := filepath.Join("testdata", *releaseToWrite, f.name)
		if _, err := os.Stat(path + packedEnding); err == nil || !f.applies {
			continue
		}
		t.Run(f.name, func(t *testing.T) {
			t.Parallel()
			f.write(writer{release: r, t: t, path: path})
		})
	}
}

// newCluster prepares nodes of the release. With their long lead, a fixture has no quotas of a failed attempt.
func (w writer) newCluster(size int) *cluster {
	w.t.Helper()
	c := newProcesses(w.t, w.release, size, "--sync", "always")
	c.lead = 30 * time.Second
	return c
}

// write packs a folder, and writes the script beside it.
func (w writer) write(folder string, s *script) {
	w.t.Helper()
	if w.t.Failed() {
		w.t.FailNow()
	}
	must(w.t, os.MkdirAll(filepath.Dir(w.path), 0o755))
	must(w.t, os.WriteFile(w.path+".txt", []byte(s.String()), 0o644))
	pack(w.t, folder, w.path)
}

// confirm checks that the release itself answers as a script expects. 0.4.0 does not report when a window ends.
func (c *cluster) confirm(s *script) {
	c.t.Helper()
	steps := slices.Concat(s.always, s.before)
	if c.level == 7 {
		for i, s := range steps {
			if strings.HasPrefix(s.request, "RL.USAGE ") {
				steps[i].reply = strings.Replace(s.reply, " end_ms="+field(s.reply, "end_ms"), "", 1)
			}
		}
	}
	c.check(steps)
}

// describeNodes returns the section of a script that starts the nodes which run now.
func (c *cluster) describeNodes() (steps []step) {
	for _, n := range c.nodes {
		s := step{request: strings.TrimSpace(n.Name + " " + n.kept)}
		if !n.running {
			s.reply = "down"
		}
		steps = append(steps, s)
	}
	return steps
}

// copyDirectories returns a folder that has each node's data directory under its name.
func (c *cluster) copyDirectories() string {
	c.t.Helper()
	folder := c.t.TempDir()
	for _, n := range c.nodes {
		must(c.t, os.CopyFS(filepath.Join(folder, n.Name), os.DirFS(n.Dir)))
	}
	return folder
}

// fillDirectories stores all kinds of data twice: once in the snapshots of Raft and of the buckets, and once only in
// the Raft log and the journals. Packed lists take long, so they are optional.
func fillDirectories(c *cluster, packedLists bool) *data {
	c.t.Helper()
	d, first := &data{cluster: c}, c.nodes[0]
	// A running node writes its first Raft snapshot after thousands of entries. "cluster recover" writes one at
	// once, and the other nodes receive it when they join.
	c.start(first)
	d.store("early")
	if packedLists {
		d.block(packedList(1))
	}
	c.stop(syscall.SIGTERM, first)
	run(c.t, first.Program, "cluster", "recover", "--dir", first.Dir)
	c.start(first)
	c.start(c.nodes[1:]...)
	c.settle()
	c.save()
	for i, counter := range d.counters {
		if i%2 == 0 && counter.used.Load() < counter.limit {
			d.spend(counter, 100) // the journal replaces what the snapshot has
		}
	}
	d.store("late")
	if packedLists {
		d.refresh(packedList(1))
		d.storePackedList()
	}
	return d
}

// storeStrict charges a bucket with ONLOSS empty, and returns what it has after the cluster has ended with a signal.
func (d *data) storeStrict(signal syscall.Signal) step {
	d.t.Helper()
	d.policy("strict", "LIMIT 1000 WINDOW "+window+" PER - ONLOSS empty FORCE")
	strict := &counter{request: "RL.CHECK alice TIER strict", limit: 1000}
	d.spend(strict, 1)
	d.check([]step{strict.charge(0, 1)})
	if signal == syscall.SIGKILL {
		return strict.charge(0, strict.limit)
	}
	return strict.charge(0, 1)
}

// writeDirectories fills the data directories of some nodes, and ends all with a signal.
func writeDirectories(w writer, size int, signal syscall.Signal) {
	w.t.Helper()
	c := w.newCluster(size)
	stoppedNode := size == 1 && signal == syscall.SIGTERM
	d := fillDirectories(c, stoppedNode && w.level >= 7)
	strict := d.storeStrict(signal)
	if size > 1 {
		c.tell("RL.SLOT.REBALANCE OFF")
	}
	d.recordAll()
	s := d.script()
	s.before = append(s.before, c.record(clusterStatus, "cluster", "members", "policies", "rebalance"))
	s.always = append(s.always, step{"INFO persistence", having("buckets_damaged=0")})
	c.confirm(s)
	s.always = append(s.always, strict)

	// A forced restore of the release's files takes the script's charges back.
	s.last = []step{{request: "rlserver restore --buckets $BUCKETS --force"}}
	for _, counter := range d.counters {
		s.last = append(s.last, counter.charge(0, counter.used.Load()))
	}

	s.nodes, s.first = c.describeNodes(), d.storeEndings()
	c.stop(signal, c.nodes...)
	s.time = time.Now()
	files := []string{"raft/log.db", "raft/snapshots/*/state.bin", "buckets/*.snapshot"}
	if signal == syscall.SIGKILL {
		files = append(files, "buckets/*.journal")
	}
	for _, n := range c.nodes {
		for _, pattern := range files {
			if found, _ := filepath.Glob(filepath.Join(n.Dir, pattern)); len(found) == 0 {
				w.t.Fatalf("%s has no %s, so the fixture lacks that format", n.Name, pattern)
			}
		}
	}
	w.write(c.copyDirectories(), s)
}

const backupFile = "limits.backup"

// storeBackup fills a standalone node, and writes its backup into a folder.
func (c *cluster) storeBackup(folder string, packedLists bool) *script {
	c.t.Helper()
	c.start(c.nodes...)
	d := &data{cluster: c}
	d.store("saved")
	if packedLists {
		d.storePackedList()
	}
	d.recordAll()
	s := d.backupScript()
	s.before = append(s.before, c.record(clusterStatus, "policies"))
	c.confirm(s)
	c.run(c.nodes[0], "backup", filepath.Join(folder, backupFile))
	s.time, s.nodes = time.Now(), c.describeNodes()
	return s
}

func writeBackup(w writer) {
	w.t.Helper()
	folder := w.t.TempDir()
	w.write(folder, w.newCluster(1).storeBackup(folder, w.level >= 7))
}

func writeAwaited(w writer) {
	w.t.Helper()
	c := w.newCluster(5)
	s := c.storeAwaited()
	s.nodes = c.describeNodes()
	c.stop(syscall.SIGKILL, c.members()...)
	s.time = time.Now()
	w.write(c.copyDirectories(), s)
}
