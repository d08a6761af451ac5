package cli

import (
	"context"
	"fmt"
)

const checkSettingsHelp = `It reads the same flags, variables and --config file as the server, and the
files that these name. It starts nothing. rlserver --help lists the settings.

Example:
  rlserver check --config rlserver.conf
`

func checkSettings(_ context.Context, c *call) error {
	c.settings.PrintCheck(c.Stdout, c.Stderr)
	return nil
}

func serve(ctx context.Context, c *call) error {
	if c.Serve(ctx, c.settings) != 0 {
		return errPrinted
	}
	return nil
}

// withSettings is withoutFlags for a command that needs valid settings of a server, and obeys their --version.
func withSettings(run func(context.Context, *call) error) func(*call) action {
	return withoutFlags(func(ctx context.Context, c *call) error {
		if err := c.settings.Load(c.LookupEnv); err != nil {
			return err
		}
		if c.settings.PrintVersion {
			return printVersion(ctx, c)
		}
		return run(ctx, c)
	})
}

const versionHelp = `It prints the version of this program. rlserver status shows those of the nodes.

Example:
  rlserver version
`

func printVersion(_ context.Context, c *call) error {
	_, err := fmt.Fprintln(c.Stdout, "rlserver", c.Version)
	return err
}
