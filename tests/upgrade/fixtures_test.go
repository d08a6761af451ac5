package upgrade_test

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/rlserver/rlserver/internal/testing/servertest"
)

// TestFixtures opens what each release has stored, at the time at which that release ended.
func TestFixtures(t *testing.T) {
	scripts, err := filepath.Glob("testdata/*/*.txt")
	must(t, err)
	for _, file := range scripts {
		path := strings.TrimSuffix(file, ".txt")
		t.Run(strings.TrimPrefix(filepath.ToSlash(path), "testdata/"), func(t *testing.T) {
			t.Parallel()
			s := readScript(t, file)
			servertest.Simulate(t, func(t *testing.T) {
				<-time.After(time.Until(s.time))
				switch filepath.Base(path) {
				case "init":
					openInit(t, unpack(t, path), s)
				case "nginx-init":
					openNginxInit(t, unpack(t, path))
				case "backup":
					openBackup(t, unpack(t, path), s)
				case "secrets":
					openSecrets(t, unpack(t, path), s)
				default:
					openDirectories(t, path, s)
				}
			})
		})
	}
}

func TestEveryReleaseHasFixtures(t *testing.T) {
	text, err := os.ReadFile("../../scripts/last-release")
	must(t, err)
	releases := regexp.MustCompile(`(?m)^(\d+\.\d+\.\d+).* commit=`).FindAllStringSubmatch(string(text), -1)
	if len(releases) == 0 {
		t.Fatal("scripts/last-release names no release")
	}
	for _, found := range releases {
		if _, err := os.Stat(filepath.Join("testdata", found[1], "killed-cluster.txt")); err != nil {
			t.Errorf("%v: run go test ./tests/upgrade -run TestWriteFixtures -release %s", err, found[1])
		}
	}
}

// startSimulated starts the nodes of a script on the data directories in a folder.
func startSimulated(t *testing.T, folder string, s *script) *cluster {
	t.Helper()
	c := &cluster{t: t}
	var up []*node
	for _, line := range s.nodes {
		name, kept, _ := strings.Cut(line.request, " ")
		n := c.add(name, kept, "--http-addr", "127.0.0.1:0")
		n.Dir = filepath.Join(folder, name)
		if line.reply != "down" {
			up = append(up, n)
		}
	}
	c.start(up...)
	c.settle()
	return c
}

// restartAll stops all nodes, and starts them on what the current code has written.
func (c *cluster) restartAll() {
	c.t.Helper()
	nodes := c.running()
	c.stop(syscall.SIGTERM, nodes...)
	c.start(nodes...)
	c.settle()
}

func openDirectories(t *testing.T, path string, s *script) {
	t.Helper()
	c := startSimulated(t, unpack(t, path), s)
	c.check(s.first)
	if len(c.members()) == len(c.nodes) {
		c.awaitLevel()
	}
	// Three nodes make their changes on what the release has written, and the others on what they have rewritten.
	if len(c.nodes) != 3 {
		c.check(s.always, s.before)
		c.restartAll()
	}
	c.finish(s)
	if len(c.nodes) > 3 {
		return // starting five nodes again would take long, and read no other format
	}
	c.restartAll()
	c.check(s.always, s.after)

	untouched := unpack(t, path)
	for _, n := range c.nodes {
		c.buckets = append(c.buckets, filepath.Join(untouched, n.Name, "buckets"))
	}
	c.change(s.last)
}

func openBackup(t *testing.T, folder string, s *script) {
	t.Helper()
	c := startSimulated(t, t.TempDir(), s)
	c.run(c.nodes[0], "restore", filepath.Join(folder, backupFile))
	c.finish(s)
	c.restartAll()
	c.check(s.always, s.after)
}

// awaitLevel waits until the upgraded members use at least the feature level of 0.8.0, although nothing has asked for it.
func (c *cluster) awaitLevel() {
	c.t.Helper()
	c.eventually(func() error {
		if used := c.number(c.members()[0], clusterStatus, "feature_level_used"); used < 11 {
			return fmt.Errorf("all members are upgraded, but they use feature level %d", used)
		}
		return nil
	})
}
