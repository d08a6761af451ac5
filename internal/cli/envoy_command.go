package cli

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"net/http"
	"time"

	"github.com/rlserver/rlserver/internal/envoyconfig"
)

const envoyUsage = `rlserver envoy: check, apply or export the files of envoyproxy/ratelimit

Usage:
  rlserver envoy check [flags] PATH...   validate files without a server
  rlserver envoy apply [flags] PATH...   replace the server's domains
  rlserver envoy export [flags]          print the server's domains

A domain holds the limits for Envoy's calls to --grpc-addr. Policies apply too
if it has "policies: true". Each command lists its flags with --help.

Example:
  # Preview the changes, then apply them.
  rlserver envoy apply --dry-run ratelimit/config
  rlserver envoy apply ratelimit/config
` + policiesExits

// ticker returns a channel that receives a value after every interval, as time.Tick does.
type ticker func(interval time.Duration) <-chan time.Time

// envoyCommand runs `rlserver envoy`. It returns one of the exit codes listed in policiesExits.
func envoyCommand(ctx context.Context, args []string, sh shell, tick ticker, stderr io.Writer) int {
	return exitCode("envoy", runEnvoy(ctx, args, sh, tick, stderr), stderr)
}

func runEnvoy(ctx context.Context, args []string, sh shell, tick ticker, stderr io.Writer) error {
	if len(args) == 0 {
		return errors.New("want check, apply or export; see rlserver envoy --help")
	}
	switch args[0] {
	case "check":
		if err := checkDomains(args[1:], sh, stderr); err != nil {
			return fmt.Errorf("check: %w", err)
		}
		return nil
	case "apply":
		return applyDomains(ctx, args[1:], sh, tick, stderr)
	case "export":
		if err := exportDomains(ctx, args[1:], sh); err != nil {
			return fmt.Errorf("export: %w", err)
		}
		return nil
	case "help", "-h", "-help", "--help":
		fmt.Fprint(sh.stdout, envoyUsage)
		return nil
	}
	return fmt.Errorf("want check, apply or export, got %q; see rlserver envoy --help", args[0])
}

const envoyExportUsage = `rlserver envoy export: print the domains of a running server

Usage: rlserver envoy export [flags]

The output has the YAML documents as they were applied, with their comments,
sorted by domain. Applying it unedited to the same server changes nothing.

Example:
  rlserver envoy export > domains.yaml
`

// exportDomains runs `rlserver envoy export`.
func exportDomains(ctx context.Context, args []string, sh shell) error {
	server := adminClient{resource: envoyResource()}
	fs := flag.NewFlagSet("rlserver envoy export", flag.ContinueOnError)
	server.flags(fs)
	words, err := parseFlags(fs, args, envoyExportUsage, readExits, sh.stdout)
	if err != nil {
		return err
	}
	if len(words) > 0 {
		return fmt.Errorf("unexpected argument %q; to write a file, redirect the output: > FILE", words[0])
	}
	if err := server.open(fs, sh); err != nil {
		return err
	}
	defer server.close()
	text, err := server.do(ctx, request{method: http.MethodGet, wantType: envoyconfig.MediaType})
	if err != nil {
		return err
	}
	_, err = sh.stdout.Write(text)
	return err
}
