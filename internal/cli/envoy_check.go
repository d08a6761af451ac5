package cli

import (
	"errors"
	"flag"
	"fmt"
	"io"

	"github.com/rlserver/rlserver/internal/config"
	"github.com/rlserver/rlserver/internal/envoyconfig"
	"github.com/rlserver/rlserver/limit"
)

const envoyCheckUsage = `rlserver envoy check: validate files for Envoy without a server

Usage: rlserver envoy check [flags] PATH...

It reads the same PATHs as rlserver envoy apply. Warnings, also those of skipped
files, go to standard error and do not change the exit code.

Example:
  rlserver envoy check ratelimit/config
`

var errNoPath = errors.New("want at least one PATH: a file, a directory, or - for standard input")

// checkDomains runs `rlserver envoy check`.
func checkDomains(args []string, sh shell, stderr io.Writer) error {
	fs := flag.NewFlagSet("rlserver envoy check", flag.ContinueOnError)
	var bounds limit.Bounds
	config.IntVar(fs, &bounds.MaxLog, "max-log", limit.DefaultBounds().MaxLog,
		"the server's --max-log: the largest limit of a sliding-log, in `units`")
	paths, err := parseFlags(fs, args, envoyCheckUsage, readExits, sh.stdout)
	if err != nil {
		return err
	}
	if len(paths) == 0 {
		return errNoPath
	}
	files, err := readDomainFiles(paths, sh.stdin)
	if err != nil {
		return err
	}
	chosen, skipped, err := chooseDomains(paths, files)
	printSkipped(stderr, skipped)
	if err != nil {
		return err
	}
	domains, warnings, err := chosen.texts.parse(bounds)
	if err != nil {
		return err
	}
	if err := envoyconfig.NewSet(domains).CheckSize(); err != nil {
		return err
	}
	chosen.texts.printWarnings(stderr, warnings)
	fmt.Fprintf(sh.stdout, "%s is ok (domains: %d)\n", describePaths(paths), len(domains))
	return nil
}
