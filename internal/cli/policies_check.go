package cli

import (
	"bytes"
	"errors"
	"flag"
	"fmt"
	"io"

	"github.com/rlserver/rlserver/internal/config"
	"github.com/rlserver/rlserver/internal/input"
	"github.com/rlserver/rlserver/limit"
	"github.com/rlserver/rlserver/policy"
)

const checkUsage = `rlserver policies check: validate a policy file without a server

Usage: rlserver policies check [flags] FILE

FILE is YAML or JSON; use - for standard input. Warnings go to standard error
and do not change the exit code.

Example:
  rlserver policies check policies.yaml
`

// checkPolicies runs `rlserver policies check`.
func checkPolicies(args []string, sh shell, stderr io.Writer) error {
	fs := flag.NewFlagSet("rlserver policies check", flag.ContinueOnError)
	var bounds limit.Bounds
	maxLogFlag(fs, &bounds)
	files, err := parseFlags(fs, args, checkUsage, readExits, sh.stdout)
	if err != nil {
		return err
	}
	if len(files) != 1 {
		return fmt.Errorf("check: want one FILE, or - for standard input, got %d", len(files))
	}
	file, err := readPolicyFile(files[0], sh.stdin, bounds)
	if err != nil {
		return fmt.Errorf("check: %w", err)
	}
	file.warnings = append(file.warnings, policy.Conflicts(file.policies)...)
	file.printWarnings(stderr)
	fmt.Fprintf(sh.stdout, "%s is ok (policies: %d)\n", file.name, len(file.policies))
	return nil
}

func maxLogFlag(fs *flag.FlagSet, bounds *limit.Bounds) {
	config.IntVar(fs, &bounds.MaxLog, "max-log", limit.DefaultBounds().MaxLog,
		"the server's --max-log: the largest limit of a sliding-log, in `units`")
}

// policyFile is a valid policy file.
type policyFile struct {
	name     string
	text     []byte // the file's content, converted to UTF-8
	policies []*policy.Rule
	warnings []policy.Warning
}

// readPolicyFile reads and validates a file. The name - means stdin.
func readPolicyFile(name string, stdin io.Reader, bounds limit.Bounds) (policyFile, error) {
	name, file, err := readArgument(name, stdin)
	if errors.Is(err, input.ErrTooLong) {
		err = fmt.Errorf("%w, the server's limit for one request: split the file and apply the parts with --keep", err)
	}
	if err != nil {
		return policyFile{}, err
	}
	set, warnings, err := policy.CheckSet(bytes.NewReader(file.Text), bounds)
	if err != nil {
		return policyFile{}, fmt.Errorf("%s: %w", name, err)
	}
	return policyFile{name, file.Text, set, warnings}, nil
}

// readArgument reads the file at path, or stdin if path is -. It also returns a name for messages.
func readArgument(path string, stdin io.Reader) (name string, file input.File, err error) {
	if path == "-" {
		name = "standard input"
		file, err = input.Read(stdin, name)
		return name, file, err
	}
	file, err = input.ReadFile(path)
	return path, file, err
}

// printWarnings prints the file's warnings, and then those of the server that differ from them.
func (f policyFile) printWarnings(w io.Writer, ofServer ...string) {
	printed := map[string]bool{}
	for _, warning := range f.warnings {
		printed[warning.String()] = true
		fmt.Fprintf(w, "warning: %s: %s\n", f.name, warning)
	}
	for _, warning := range ofServer {
		if !printed[warning] {
			fmt.Fprintf(w, "warning: %s: %s\n", f.name, input.Visible(warning))
		}
	}
}
