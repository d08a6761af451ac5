package cli

import (
	"context"
	"fmt"
	"time"
	"unicode/utf8"

	"github.com/rlserver/rlserver/internal/adminapi"
	"github.com/rlserver/rlserver/internal/input"
)

const grantHelp = `rlserver grant: raise a client's limit until its current window ends

Usage: rlserver grant [flags] --policy NAME CLIENT UNITS

It replaces the client's earlier grant, so repeating it is safe, and 0 removes
the grant. The client needs no record. There is a warning if it has none, or
if none of its requests can match the policy.

Example:
  rlserver grant acme 5000 --policy monthly
`

// grant runs `rlserver grant`.
func (c *remote) grant(ctx context.Context, args []string) error {
	policy := c.flags.String("policy", "", "`name` of a fixed-window policy with PER client, or of its BUCKET")
	words, err := parseFlags(c.flags, args, grantHelp, policiesExits, c.Stdout)
	if err != nil {
		return err
	}
	if len(words) != 2 || *policy == "" {
		return c.wrongArguments("CLIENT UNITS --policy NAME", words)
	}
	g := adminapi.Grant{Client: words[0], Policy: *policy}
	if g.Units, err = input.Int(words[1]); err != nil {
		return fmt.Errorf("UNITS must be a whole number such as 5000, got %q", words[1])
	}
	if !utf8.ValidString(g.Client) { // JSON would turn it into another name
		return fmt.Errorf("CLIENT must be UTF-8, got %q", g.Client)
	}
	var result adminapi.Granted
	return c.call(ctx, postRequest("/v1/grant", nil, g), "end_ms", &result, func() {
		printWrapped(c.Stdout, "", describeGrant(g, result))
		for _, warning := range result.Warnings {
			fmt.Fprintf(c.Stderr, "warning: %s\n", input.Visible(warning))
		}
	})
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
