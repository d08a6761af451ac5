package cli

import (
	"context"
	"fmt"
	"io"

	"github.com/rlserver/rlserver/internal/config"
)

const checkSettingsHelp = `It reads the same flags, variables and --config file as the server, and the
files that these name. It starts nothing. rlserver --help lists the settings.

Example:
  rlserver check --config rlserver.conf
`

func checkSettings(ctx context.Context, c *call) error {
	cfg, err := config.Parse(c.words, c.LookupEnv, io.Discard)
	if err != nil {
		return err
	}
	if cfg.PrintVersion {
		return printVersion(ctx, c)
	}
	cfg.PrintCheck(c.Stdout, c.Stderr)
	return nil
}

const versionHelp = `It prints the version of this program. rlserver status shows those of the nodes.

Example:
  rlserver version
`

func printVersion(_ context.Context, c *call) error {
	_, err := fmt.Fprintln(c.Stdout, "rlserver", c.Version)
	return err
}
