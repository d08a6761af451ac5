package cli

import (
	"context"
	"fmt"

	"github.com/rlserver/rlserver/cmd/rlserver/cli/sites"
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

const checkNginxHelp = `It reads nginx's main file and all that it includes, and judges the sites with
the server.conf of rlserver init. The script install runs it for you.

Example:
  rlserver check-nginx /etc/nginx/nginx.conf
`

func checkNginx(c *call) action {
	otherSite := c.flags.Bool("other-site", false, "accept logins while no site includes server.conf")
	return func(context.Context) error { return sites.Check(c.Stdout, c.words[0], *otherSite) }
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
