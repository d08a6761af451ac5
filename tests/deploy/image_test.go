package deploy_test

import (
	"encoding/json"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime"
	"strings"
	"testing"

	"github.com/rlserver/rlserver/internal/servertest"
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
	servertest.NeedRoot(t)
	text, err := os.ReadFile(repository + "/Dockerfile")
	must(t, err)
	img, source, out := &image{root: t.TempDir()}, t.TempDir(), t.TempDir()
	for line := range strings.Lines(strings.ReplaceAll(string(text), "\\\n", "")) {
		instruction, rest, _ := strings.Cut(strings.TrimSpace(line), " ")
		switch words := strings.Fields(rest); instruction {
		case "RUN":
			script := regexp.MustCompile(`--mount=\S+`).ReplaceAllString(rest, "")
			cmd := exec.Command("sh", "-c", strings.ReplaceAll(script, "/out/", out+"/"))
			// Restore the default of -buildvcs, which CI turns off.
			cmd.Dir, cmd.Env = source, append(os.Environ(), "GOFLAGS=-buildvcs=auto", "TARGETOS=linux", "TARGETARCH="+runtime.GOARCH)
			output(t, cmd)
		case "COPY":
			if rest == ". ." {
				copyContext(t, source)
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
			img.env = words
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
