package install

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/rlserver/rlserver/internal/testing/servertest"
)

const (
	module = "github.com/rlserver/rlserver"
	root   = "../.."
)

// run runs a program in dir and returns its trimmed output. It has no timeout, because compiling
// with an empty cache takes minutes.
func run(t *testing.T, dir string, args ...string) string {
	t.Helper()
	var stderr strings.Builder
	cmd := exec.CommandContext(t.Context(), args[0], args[1:]...)
	cmd.Dir, cmd.Stderr = dir, &stderr
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("%s: %v\n%s%s", cmd, err, out, &stderr)
	}
	return strings.TrimSpace(string(out))
}

// trackSources makes go test discard a cached result when a file of the checkout changes. It tracks
// only the files that the test itself accesses, not those that make, git or go read.
func trackSources(t *testing.T) {
	t.Helper()
	for name := range strings.SplitSeq(run(t, root, "git", "-c", "safe.directory=*", "ls-files", "-z"), "\x00") {
		_, _ = os.Stat(filepath.Join(root, name)) // a deleted file is tracked too
	}
}

// publish commits the working tree to a new repository without tags, and makes git use that
// repository for the module's URL. It returns the commit.
func publish(t *testing.T) string {
	t.Helper()
	repository := t.TempDir()
	t.Setenv("GIT_ALLOW_PROTOCOL", "file")
	t.Setenv("GIT_CONFIG_NOSYSTEM", "1")
	t.Setenv("GIT_CONFIG_GLOBAL", servertest.WriteFile(t, "gitconfig", fmt.Sprintf(
		"[user]\nname = test\nemail = test@example.com\n[url %q]\ninsteadOf = https://%s\n", "file://"+repository, module)))
	// With fixed dates, the same files give the same version, so the build cache serves a second run.
	t.Setenv("GIT_AUTHOR_DATE", "2026-01-01T00:00:00Z")
	t.Setenv("GIT_COMMITTER_DATE", "2026-01-01T00:00:00Z")
	run(t, repository, "git", "init", "--bare")
	run(t, root, "git", "--git-dir", repository, "--work-tree", ".", "add", "--all")
	run(t, root, "git", "--git-dir", repository, "--work-tree", ".", "commit", "--quiet", "--message", "test")
	return run(t, repository, "git", "rev-parse", "HEAD")
}

// useEmptyModuleCache keeps the published module out of the real module cache. The real cache
// serves as the proxy for dependencies.
func useEmptyModuleCache(t *testing.T) {
	t.Helper()
	run(t, root, "go", "mod", "download")
	t.Setenv("GOPROXY", "file://"+filepath.Join(run(t, root, "go", "env", "GOMODCACHE"), "cache", "download"))
	t.Setenv("GOMODCACHE", t.TempDir())
	t.Setenv("GOPRIVATE", module)
	t.Setenv("GOSUMDB", "off")
	// With the settings of make build, the build cache already holds the dependencies.
	t.Setenv("CGO_ENABLED", "0")
	t.Setenv("GOFLAGS", "-trimpath -modcacherw -buildvcs=false")
}

// libraries returns the importable packages of all modules in the checkout.
func libraries(t *testing.T) (found []string) {
	t.Helper()
	private := regexp.MustCompile(`/(internal|scripts|tests)(/|$)`)
	for dir := range strings.FieldsSeq(run(t, root, "scripts/modules")) {
		list := run(t, filepath.Join(root, dir), "go", "list", "-find", "-f", `{{if and .GoFiles (ne .Name "main")}}{{.ImportPath}}{{end}}`, "./...")
		for name := range strings.FieldsSeq(list) {
			if !private.MatchString(name) && !strings.HasPrefix(name, module+"/examples") {
				found = append(found, name)
			}
		}
	}
	return found
}

func TestFromGitWithoutTags(t *testing.T) {
	servertest.BeforeRelease(t)
	trackSources(t)
	packages := libraries(t)
	if !strings.Contains(strings.Join(packages, " "), "/client/grpclimit") {
		t.Fatalf("the adapters are missing from %v", packages)
	}
	useEmptyModuleCache(t)
	commit := publish(t)

	t.Run("go get", func(t *testing.T) {
		source := "package main\n\nimport (\n\t_ \"" + strings.Join(packages, "\"\n\t_ \"") + "\"\n)\n\nfunc main() {}\n"
		dir := filepath.Dir(servertest.WriteFile(t, "main.go", source))
		run(t, dir, "go", "mod", "init", "example.com/app")
		run(t, dir, append([]string{"go", "get"}, packages...)...)
		run(t, dir, "go", "run", ".")
	})

	t.Run("go install", func(t *testing.T) {
		dir := t.TempDir()
		t.Setenv("GOBIN", dir)
		run(t, dir, "go", "install", "-pgo=off", module+"/cmd/rlserver@latest")
		if got := run(t, dir, "./rlserver", "--version"); !strings.HasSuffix(got, "+"+commit[:12]) {
			t.Errorf("--version prints %q, but the commit is %s", got, commit)
		}
	})
}
