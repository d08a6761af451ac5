package cli

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"net"

	"github.com/rlserver/rlserver/internal/config"
	"github.com/rlserver/rlserver/policy"
)

// shell holds the environment, standard input and standard output of a subcommand.
type shell struct {
	getenv func(string) string
	stdin  io.Reader
	stdout io.Writer
	dial   func(ctx context.Context, network, addr string) (net.Conn, error)
}

// policiesCommand runs `rlserver policies`. It returns one of the exit codes listed in
// policiesExits.
func policiesCommand(ctx context.Context, args []string, sh shell, stderr io.Writer) int {
	return exitCode("policies", runPolicies(ctx, args, sh, stderr), stderr)
}

// exitCode prints the error of a command, if any, and returns its code from policiesExits.
func exitCode(command string, err error, stderr io.Writer) int {
	if err == nil || errors.Is(err, flag.ErrHelp) {
		return 0
	}
	fmt.Fprintf(stderr, "rlserver %s: %v\n", command, err)
	if errors.Is(err, policy.ErrOutcomeUnknown) {
		return 2
	}
	return 1
}

const policiesExits = `
Exit codes:
  0  done
  1  refused or failed; nothing was changed
  2  the outcome is unknown: the request was sent but not confirmed
`

// readExits lists the exit codes of a command that changes nothing.
const readExits = `
Exit codes:
  0  done
  1  refused or failed
`

const policiesUsage = `rlserver policies: check, apply or export a policy file

Usage:
  rlserver policies check [flags] FILE   validate the file without a server
  rlserver policies apply [flags] FILE   replace the server's policies
  rlserver policies export [flags]       print the server's policies

Each command lists its flags with --help.

Example:
  rlserver policies export > policies.yaml
  # Edit the file, preview the changes, then apply them.
  rlserver policies apply --dry-run policies.yaml
  rlserver policies apply policies.yaml
` + policiesExits

func runPolicies(ctx context.Context, args []string, sh shell, stderr io.Writer) error {
	if len(args) == 0 {
		return errors.New("want check, apply or export; see rlserver policies --help")
	}
	switch args[0] {
	case "check":
		return checkPolicies(args[1:], sh, stderr)
	case "apply":
		return applyPolicies(ctx, args[1:], sh, stderr)
	case "export":
		return exportPolicies(ctx, args[1:], sh, stderr)
	case "help", "-h", "-help", "--help":
		fmt.Fprint(sh.stdout, policiesUsage)
		return nil
	}
	return fmt.Errorf("want check, apply or export, got %q; see rlserver policies --help", args[0])
}

// parsePoliciesFlags is parseFlags for a command that changes something on a server.
func parsePoliciesFlags(fs *flag.FlagSet, args []string, about string, stdout io.Writer) (words []string, err error) {
	return parseFlags(fs, args, about, policiesExits, stdout)
}

// parseFlags parses flags in any position and returns the other arguments. For --help, it prints
// about, the flags and exits, and returns flag.ErrHelp.
func parseFlags(fs *flag.FlagSet, args []string, about, exits string, stdout io.Writer) (words []string, err error) {
	if err := config.MissingValue(fs, args); err != nil {
		return nil, err
	}
	fs.SetOutput(io.Discard)
	for {
		err := fs.Parse(args)
		if errors.Is(err, flag.ErrHelp) {
			fmt.Fprintf(stdout, "%s\nFlags:\n", about)
			fs.VisitAll(func(f *flag.Flag) { config.PrintFlag(stdout, f) })
			fmt.Fprint(stdout, exits)
			return nil, err
		}
		if err != nil {
			return nil, fmt.Errorf("%w\n%s --help lists the flags", err, fs.Name())
		}
		if fs.NArg() == 0 {
			return words, nil
		}
		words, args = append(words, fs.Arg(0)), fs.Args()[1:]
	}
}
