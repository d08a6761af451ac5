package cli

import (
	"context"

	"github.com/rlserver/rlserver/cmd/rlserver/cli/listfile"
	"github.com/rlserver/rlserver/ops/adminapi"
)

const exemptHelp = `An allow list lifts every limit, quotas included, but no block. It matches a
request's ADDRESS, never its client, whose name a visitor may choose. List only
addresses that strangers cannot rent or send requests through.

` + listHelp + `
Examples:
  rlserver exempt --from office.txt
  rlserver exempt --from meta.json --select hooks --name github --for 7d
`

func exempt(c *call) action {
	f := blockFlags{Options: listfile.Options{Exempt: true}}
	f.register(c, "allow list")
	return func(ctx context.Context) error {
		if f.from == "" || len(c.words) > 0 {
			return c.wrongArguments("--from FILE")
		}
		name, err := listName(f.from, f.name)
		if err != nil {
			return err
		}
		return f.send(ctx, c, adminapi.ExemptPath, adminapi.Subject{List: name})
	}
}

const unexemptHelp = `The list's addresses have their limits again. Other exemptions stay.

Example:
  rlserver unexempt --list github
`

func unexempt(c *call) action {
	var about adminapi.Subject
	c.flags.StringVar(&about.List, "list", "", "the `name` of an allow list")
	c.flags.Func("from", "the `file` after which the list is named", namedAfterFile(&about.List))
	return func(ctx context.Context) error {
		if about.List == "" || len(c.words) > 0 || c.isSet("list") && c.isSet("from") {
			return c.wrongArguments("either --list NAME or --from FILE")
		}
		return c.act(ctx, postRequest(adminapi.UnexemptPath, about.Query(), struct{}{}))
	}
}
