package deploy_test

import (
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/rlserver/rlserver/internal/testing/servertest"
)

// image is the result of the Dockerfile.
type image struct {
	root               string // the directory with its files
	user               string // UID:GID
	env                []string
	entrypoint, health []string
}

// buildImage follows the instructions of the Dockerfile, with this machine's Go.
func buildImage(t *testing.T) *image {
	t.Helper()
	slow(t)
	return followDockerfile(t, true)
}

// followDockerfile builds the image. Unless compile is set, an empty file stands in for the binary.
func followDockerfile(t *testing.T, compile bool) *image {
	t.Helper()
	servertest.NeedRoot(t)
	text, err := os.ReadFile(repository + "/Dockerfile")
	must(t, err)
	img, source, out := &image{root: t.TempDir()}, t.TempDir(), t.TempDir()
	for line := range strings.Lines(strings.ReplaceAll(string(text), "\\\n", "")) {
		instruction, rest, _ := strings.Cut(strings.TrimSpace(line), " ")
		switch words := strings.Fields(rest); instruction {
		case "RUN":
			script := regexp.MustCompile(`--mount=\S+`).ReplaceAllString(rest, "")
			if !compile {
				script = regexp.MustCompile(`go build .*-o (\S+).*`).ReplaceAllString(script, "touch $1")
			}
			cmd := exec.Command("sh", "-c", strings.ReplaceAll(script, "/out/", out+"/"))
			// Restore the default of -buildvcs, which CI turns off.
			cmd.Dir, cmd.Env = source, append(os.Environ(), "GOFLAGS=-buildvcs=auto", "TARGETOS=linux", "TARGETARCH="+runtime.GOARCH)
			output(t, cmd)
		case "COPY":
			if rest == ". ." {
				if compile {
					copyContext(t, source)
				}
				break
			}
			to := filepath.Join(img.root, words[len(words)-1])
			must(t, os.MkdirAll(filepath.Dir(to), 0o755))
			output(t, exec.Command("cp", "-R", strings.Replace(words[len(words)-2], "/out", out, 1), to))
			if owner, ok := strings.CutPrefix(words[1], "--chown="); ok {
				output(t, exec.Command("chown", owner, to))
			}
		case "USER":
			img.user = rest
		case "ENV":
			img.env = append(img.env, words...)
		case "HEALTHCHECK":
			_, command, _ := strings.Cut(rest, " CMD ")
			must(t, json.Unmarshal([]byte(command), &img.health))
		case "ENTRYPOINT":
			must(t, json.Unmarshal([]byte(rest), &img.entrypoint))
		case "", "#", "FROM", "ARG", "WORKDIR", "VOLUME", "EXPOSE":
		default:
			t.Fatalf("the test cannot follow this line of the Dockerfile: %s", line)
		}
	}
	return img
}

// copyContext copies the files that .dockerignore lets into a build, and the git history.
func copyContext(t *testing.T, to string) {
	t.Helper()
	cmd := exec.Command("bash", "-euo", "pipefail", "-c", `git clone -q --no-checkout . "$0"; git -C "$0" reset -q
		git ls-files -z -co --exclude-from=.dockerignore | tar -c --null --ignore-failed-read -T - | tar -x --no-same-owner -C "$0"`, to)
	cmd.Dir = repository
	output(t, cmd)
}

func TestDockerignoreKeepsTrackedFiles(t *testing.T) {
	slow(t)
	if got := output(t, exec.Command("git", "-C", repository, "ls-files", "-ci", "--exclude-from=.dockerignore")); got != "" {
		t.Errorf("without these files, --version would report a modified checkout:\n%s", got)
	}
}

// The first name is a zone. The second is an alias, which newer Debian keeps in a separate package.
func TestImageHasZones(t *testing.T) {
	servertest.Need(t, "zic", "--version")
	img := followDockerfile(t, false)
	noon := func(path string) string {
		data, err := os.ReadFile(path)
		must(t, err)
		zone, err := time.LoadLocationFromTZData("", data)
		must(t, err)
		return time.Date(2027, time.January, 1, 12, 0, 0, 0, zone).Format(time.RFC3339)
	}
	const zones = "/usr/share/zoneinfo/"
	for _, name := range []string{"America/Vancouver", "Canada/Pacific"} {
		if got, want := noon(img.root+zones+name), noon(zones+"America/Vancouver"); got != want {
			t.Errorf("%s: noon is %s in the image, but %s in the build stage", name, got, want)
		}
	}
}

// The server prefers the image's zones to those compiled in. The test shows that with a wrong file.
func TestImageUsesItsZones(t *testing.T) {
	img := buildImage(t)
	w := newNetwork(t)
	c := w.newContainer(t, img, "rlserver")
	w.attach(t, c)
	india, err := os.ReadFile(img.root + "/usr/share/zoneinfo/Asia/Kolkata")
	must(t, err)
	c.write(t, "/usr/share/zoneinfo/America/Vancouver", string(india), 0o644)
	c.env = []string{"RLSERVER_PASSWORD=another-password", "RLSERVER_ADMIN_PASSWORD=only-a-password"}
	c.start(t)
	servertest.Eventually(t, "the container is healthy", func() bool { return c.healthy(t) })
	reset := func(name, zone string) int {
		c.do("admin", "only-a-password", "RL.POLICY.SET "+name+" LIMIT 1 WINDOW 1d ALGO fixed-window TIER "+name+" ZONE "+zone)
		reply := c.do("admin", "only-a-password", "RL.CHECK client TIER "+name)
		var allowed, limit, remaining, retry, ms int
		if _, err := fmt.Sscanf(reply, "[:%d :%d :%d :%d :%d", &allowed, &limit, &remaining, &retry, &ms); err != nil || ms <= 0 {
			t.Fatalf("%s: got %s", zone, reply)
		}
		return ms
	}
	apart := time.Duration(reset("a", "America/Vancouver")-reset("b", "Asia/Kolkata")) * time.Millisecond
	if apart.Round(10*time.Minute)%(24*time.Hour) != 0 {
		t.Errorf("the days end %s apart, although both zones have the same file", apart)
	}
}

func TestImage(t *testing.T) {
	img := buildImage(t)
	w := newNetwork(t)
	c := w.newContainer(t, img, "rlserver")
	w.attach(t, c)
	commit := output(t, exec.Command("git", "-C", repository, "rev-parse", "HEAD"))[:7]
	if got := output(t, c.command(append(img.entrypoint, "--version"))); !strings.Contains(got, commit) {
		t.Errorf("--version prints %q, want the commit %s", got, commit)
	}
	if got := servertest.Run(t, c.command(img.entrypoint)); got.Exit != 1 || !strings.Contains(got.Stderr, "without a password") {
		t.Errorf("without a password: %+v", got)
	}
	if c.healthy(t) {
		t.Error("the health check passes without a server")
	}

	c.env = []string{"RLSERVER_PASSWORD=only-a-password"}
	for _, want := range []string{"[:1 ", "[:0 "} { // the volume keeps the bucket
		c.start(t)
		servertest.Eventually(t, "the container is healthy", func() bool { return c.healthy(t) })
		if got := c.do("default", "only-a-password", "RL.ALLOW key 1 1d"); !strings.HasPrefix(got, want) {
			t.Errorf("got %s, want %s", got, want)
		}
		stop(t, servertest.Timeout, c)
		// Each container has a new host name, which is the default of the node name.
		c.env = append(c.env, "RLSERVER_NODE_NAME=another-host")
	}
}
