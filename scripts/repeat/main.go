// Command repeat writes an overlay for the installed Go, with which a test in simulated time takes the same course each
// time. make repeat and make soak use it:
//
//	go run ./scripts/repeat .cache/repeat
//	GOROOT=$PWD/.cache/repeat/go .cache/repeat/go/bin/go test -overlay .cache/repeat/overlay.json ...
//
// The overlay names Go's files through the link .cache/repeat/go. A Go that the go command has downloaded lies in the
// module cache, and an overlay may name no file there.
//
// The test must run alone in its process, with GOMAXPROCS=1, GOGC=off, an empty TMPDIR, and a number in REPEAT_SEED. It
// must also seed crypto/rand with package cryptotest. At its end, the runtime prints a hash of all switches between
// goroutines. With REPEAT_TRACE=1, it prints each switch, which shows where two runs part.
//
// Nothing is preempted in such a run, so it replaces neither ordinary runs nor the race detector.
package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"go/version"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
)

func main() {
	if err := run(os.Args[1:]); err != nil {
		fmt.Fprintln(os.Stderr, "repeat:", err)
		os.Exit(1)
	}
}

func run(args []string) error {
	if len(args) != 1 {
		return errors.New("the only argument must be the directory for the overlay")
	}
	env, err := exec.CommandContext(context.Background(), "go", "env", "GOVERSION", "GOROOT").Output()
	if err != nil {
		return fmt.Errorf("go env: %w", err)
	}
	goVersion, goRoot, _ := strings.Cut(strings.TrimSpace(string(env)), "\n")
	return writeOverlay(args[0], goVersion, goRoot)
}

// writeOverlay writes overlay.json, the files that it names and the link to goRoot into dir. It writes nothing unless
// all edits fit.
func writeOverlay(dir, goVersion, goRoot string) error {
	if version.Lang(goVersion) != knownGo {
		return fmt.Errorf("%s is installed, but scripts/repeat/edits.go knows only the runtime of %s: "+
			"install that Go, or set GOTOOLCHAIN=%s, and the go command downloads it", goVersion, knownGo, triedGo)
	}
	source := filepath.Join(goRoot, "src")
	files, err := editedFiles(os.DirFS(source))
	if err != nil {
		return fmt.Errorf("scripts/repeat/edits.go does not fit %s: %w", source, err)
	}
	if dir, err = filepath.Abs(dir); err != nil {
		return err
	}
	if err := os.MkdirAll(dir, 0o750); err != nil {
		return err
	}
	link := filepath.Join(dir, "go")
	if err := os.RemoveAll(link); err != nil {
		return err
	}
	if err := os.Symlink(goRoot, link); err != nil {
		return err
	}
	replace := map[string]string{}
	for name, text := range files {
		edited := filepath.Join(dir, strings.ReplaceAll(name, "/", "_")+".txt")
		if err := os.WriteFile(edited, []byte(text), 0o600); err != nil {
			return err
		}
		replace[filepath.Join(link, "src", name)] = edited
	}
	index, err := json.Marshal(map[string]any{"Replace": replace})
	if err != nil {
		return err
	}
	return os.WriteFile(filepath.Join(dir, "overlay.json"), index, 0o600)
}
