package servertest

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
)

// BuildServer returns the directory of the server with fault injection, whose forwarded requests do not
// time out on a busy machine. All test packages share it: the first to lock the directory links the binary,
// and the others find it up to date. root is the directory of the root module.
func BuildServer(root string, flags ...string) (dir string, err error) {
	if dir, err = filepath.Abs(filepath.Join(root, ".cache", "test-server"+strings.Join(flags, ""))); err != nil {
		return "", err
	}
	if err := os.MkdirAll(dir, 0o750); err != nil {
		return "", err
	}
	lock, err := os.Open(dir)
	if err != nil {
		return "", err
	}
	defer lock.Close()
	if err := lockFile(lock); err != nil {
		return "", err
	}
	return dir, Build(root, "./cmd/rlserver", dir, append([]string{"-tags=faultinject"}, flags...)...)
}

// Build runs go build on packages of the module in the directory module, and writes the binaries to
// dir. flags are additional flags for go build.
func Build(module, packages, dir string, flags ...string) error {
	goCommand := func(args ...string) (string, error) {
		var stderr strings.Builder
		cmd := exec.Command("go", slices.Concat(args, flags, []string{"-buildvcs=false", "-pgo=off", packages})...)
		cmd.Dir, cmd.Stderr = module, &stderr
		if slices.Contains(flags, "-race") {
			cmd.Env = append(cmd.Environ(), "CGO_ENABLED=1")
		}
		out, err := cmd.Output()
		if err != nil {
			return "", fmt.Errorf("%s: %w\n%s", cmd, err, &stderr)
		}
		return string(out), nil
	}
	if _, err := goCommand("build", "-ldflags=-w", "-o", dir+string(filepath.Separator)); err != nil {
		return err
	}

	// go test caches a result until a file that the test accessed changes. It does not track the files
	// that go build reads, so stat every source file here. A change to one then reruns the test.
	sources, err := goCommand("list", "-deps", "-f", sourceFiles)
	if err != nil {
		return err
	}
	for line := range strings.Lines(sources) {
		if _, err := os.Stat(strings.TrimSuffix(line, "\n")); err != nil {
			return err
		}
	}
	return nil
}

// sourceFiles is a template that makes go list print, one per line, the paths that a build reads for
// each package of the main module: go.mod, the directory, and its source and embedded files.
const sourceFiles = `{{if and .Module .Module.Main}}{{println .Module.GoMod}}{{println .Dir}}
{{- range .GoFiles}}{{$.Dir}}/{{println .}}{{end}}
{{- range .SFiles}}{{$.Dir}}/{{println .}}{{end}}
{{- range .EmbedFiles}}{{$.Dir}}/{{println .}}{{end}}{{end}}`
