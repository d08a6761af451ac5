package cli

import (
	"context"
	"fmt"
	"time"
	"unicode/utf8"

	"github.com/rlserver/rlserver/internal/base/input"
	"github.com/rlserver/rlserver/ops/adminapi"
)

const grantHelp = `It replaces the client's earlier grant, so repeating it is safe, and 0 removes
the grant. The client needs no record. There is a warning if it has none, or
if none of its requests can match the policy.

Example:
  rlserver grant acme 5000 --policy monthly
`

func grant(c *call) action {
	policy := c.flags.String("policy", "", "`name` of a fixed-window policy with PER client, or of its BUCKET")
	return func(ctx context.Context) (err error) {
		if len(c.words) != 2 || *policy == "" {
			return c.wrongArguments("CLIENT UNITS --policy NAME")
		}
		g := adminapi.Grant{Client: c.words[0], Policy: *policy}
		if g.Units, err = input.Int(c.words[1]); err != nil {
			return fmt.Errorf("UNITS must be a whole number such as 5000, got %q", c.words[1])
		}
		if !utf8.ValidString(g.Client) { // JSON would turn it into another name
			return fmt.Errorf("CLIENT must be UTF-8, got %q", g.Client)
		}
		var result adminapi.Granted
		return c.show(ctx, postRequest("/v1/grant", nil, g), "end_ms", &result, func() {
			printWrapped(c.Stdout, "", describeGrant(g, result))
			c.warn("", result.Warnings)
		})
	}
}

func describeGrant(g adminapi.Grant, result adminapi.Granted) string {
	text := fmt.Sprintf("%s has no grant in %s.", g.Client, g.Policy)
	if g.Units > 0 {
		end := time.UnixMilli(result.EndMS).UTC().Format(time.DateTime)
		text = fmt.Sprintf("%s has %d extra units in %s until %s UTC.", g.Client, g.Units, g.Policy, end)
	}
	if result.Previous > 0 {
		text += fmt.Sprintf(" Its earlier grant was %d.", result.Previous)
	}
	return text
}
