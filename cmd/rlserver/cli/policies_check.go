package cli

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"

	"github.com/rlserver/rlserver/internal/base/input"
	"github.com/rlserver/rlserver/limit"
	"github.com/rlserver/rlserver/node/config"
	"github.com/rlserver/rlserver/policy"
	"github.com/rlserver/rlserver/report/display"
)

const checkHelp = `FILE is YAML or JSON; use - for standard input. The output says which policies
replace each other, and which apply together. Warnings go to standard error.
They change the exit code only with --strict. That accepts the hints about
names such as remote_addr, which your application may send as attributes.

Examples:
  rlserver policies check policies.yaml
  rlserver policies check --strict policies.yaml
`

func checkPolicies(c *call) action {
	bounds := c.maxLogFlag()
	var strict bool
	c.boolFlag(&strict, "strict", "exit with 1 if there is a warning, as for CI")
	return func(context.Context) error {
		file, err := c.checkPolicyFile(c.words[0], *bounds)
		if err != nil {
			return err
		}
		file.printTogether(c.Stdout)
		serious := slices.DeleteFunc(file.warnings, func(w policy.Warning) bool { return w.Hint })
		if strict && len(serious) > 0 {
			return fmt.Errorf("%s has %s, and --strict allows none", file.name, display.Plural(len(serious), "warning"))
		}
		fmt.Fprintf(c.Stdout, "%s is ok (policies: %d)\n", file.name, len(file.policies))
		return nil
	}
}

// checkPolicyFile reads a file that no server will see, and prints all warnings.
func (c *call) checkPolicyFile(path string, bounds limit.Bounds) (policyFile, error) {
	file, err := readPolicyFile(path, c.Stdin, bounds)
	file.warnings = append(file.warnings, policy.Conflicts(file.policies)...)
	file.printWarnings(c)
	return file, err
}

func (c *call) maxLogFlag() *limit.Bounds {
	var bounds limit.Bounds
	config.IntVar(c.flags, &bounds.MaxLog, "max-log", limit.DefaultBounds().MaxLog,
		"the server's --max-log: the largest limit of a sliding-log, in `units`")
	return &bounds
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

// encodingFlag adds --encoding. of names the files to which it applies.
func (c *call) encodingFlag(encoding *input.Encoding, of string) {
	c.flags.Func("encoding", "`name` of the encoding of "+of+", such as windows-1250 "+
		"(default: UTF-8, or UTF-16 with a byte order mark)", encoding.Set)
}

// printTogether says which of the file's policies replace each other, and which apply together.
func (f policyFile) printTogether(w io.Writer) {
	for _, sentence := range policy.Together(f.policies) {
		printWrapped(w, "  ", sentence)
	}
}

// printWarnings prints the file's warnings, and then those of the server that differ from them.
func (f policyFile) printWarnings(c *call, ofServer ...string) {
	printed := map[string]bool{}
	for _, warning := range f.warnings {
		printed[warning.String()] = true
		fmt.Fprintf(c.Stderr, "warning: %s: %s\n", f.name, warning)
	}
	c.warn(f.name+": ", slices.DeleteFunc(ofServer, func(warning string) bool { return printed[warning] }))
}
