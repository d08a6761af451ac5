package cli

import (
	"context"
	"fmt"

	"github.com/rlserver/rlserver/policy/envoyconfig"
)

const envoyCheckHelp = `It reads the same PATHs as rlserver envoy apply. Warnings, also those of skipped
files, go to standard error and do not change the exit code.

Example:
  rlserver envoy check ratelimit/config
`

func checkDomains(c *call) action {
	bounds := c.maxLogFlag()
	return func(context.Context) error {
		files, err := readDomainFiles(c.words, c.Stdin)
		if err != nil {
			return err
		}
		chosen, skipped, err := chooseDomains(c.words, files)
		c.warn("skipped: ", skipped)
		if err != nil {
			return err
		}
		domains, warnings, err := chosen.texts.parse(*bounds)
		if err != nil {
			return err
		}
		if err := envoyconfig.NewSet(domains).CheckSize(); err != nil {
			return err
		}
		chosen.texts.printWarnings(c.Stderr, warnings)
		fmt.Fprintf(c.Stdout, "%s is ok (domains: %d)\n", describePaths(c.words), len(domains))
		return nil
	}
}
