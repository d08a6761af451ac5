package cli

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/rlserver/rlserver/internal/address"
	"github.com/rlserver/rlserver/internal/adminapi"
	"github.com/rlserver/rlserver/internal/input"
)

const blockHelp = `WHO is a client, an address or a CIDR range. A script that does not control the
name must use --client, because a client can be named like a range.

--from FILE has an address or a range at the start of each line, as the lists
of FireHOL, Spamhaus DROP, ipsum and Tor have, or in the first column of a CSV
file. It replaces the earlier list of the same name, and the reply counts the
entries that came and went. With FILE, the default --timeout is 1m.

If the earlier block ends later, its end stays, unless you add --shorten.

Examples:
  rlserver block mallory --for 1h
  rlserver block 203.0.113.0/24
  rlserver block --from drop.txt
`

func block(c *call) action {
	var who subjectFlags
	var body adminapi.BlockRequest
	who.register(c.flags)
	c.flags.Func("for", "`time` until the block ends, such as 15m or 7d; without it, until it is removed",
		notEmpty(&body.For))
	c.boolFlag(&body.Shorten, "shorten", "use --for even if the earlier block would end later")
	from := c.flags.String("from", "", "in place of WHO: a `file` with a blocklist, or - for standard input")
	name := c.flags.String("name", "", "`name` of the blocklist (default: the file's name without its extension)")
	c.boolFlag(&body.AllowWide, "allow-wide", "accept a range in the blocklist that looks cut off, "+
		"such as 203.0.113.0/2")
	return func(ctx context.Context) (err error) {
		if who.List, err = listName(*from, *name); err != nil {
			return err
		}
		return c.sendBlock(ctx, &who, body, *from)
	}
}

func (c *call) sendBlock(ctx context.Context, who *subjectFlags, body adminapi.BlockRequest, from string) (err error) {
	about, ok := who.subject(c.words)
	if !ok {
		return c.wrongArguments("one client, address or range, or else --from FILE")
	}
	if who.Policy != "" && who.Bucket == "" {
		return errors.New("--policy needs --bucket; a block denies all requests, not only those of one policy")
	}
	if body.AllowWide && from == "" {
		return errors.New("--allow-wide needs --from FILE; for one range, write --range")
	}
	if body.Shorten && body.For == "" {
		return errors.New("--shorten needs --for; to end a block at once, use rlserver unblock")
	}
	if len(c.words) == 1 && isHuge(about.Range) {
		return fmt.Errorf("%[1]s is a large part of all addresses; if you mean that, write --range %[1]s", about.Range)
	}
	if from != "" {
		if body.Addresses, err = c.loadBlocklist(from, body.AllowWide); err != nil {
			return fmt.Errorf("%w\nNothing was changed", err)
		}
		if !c.json {
			fmt.Fprintf(c.Stdout, "Addresses and ranges for the list %s: %d.\n",
				input.Visible(about.List), len(body.Addresses))
		}
		if !c.isSet("timeout") {
			c.server.timeout = time.Minute // every node compiles the list before the response
		}
	}
	query := about.Query()
	if body.Shorten {
		query.Set(adminapi.ShortenParameter, "true")
	}
	return c.act(ctx, postRequest(adminapi.BlockPath, query, body))
}

// notEmpty stores a flag's value. It refuses an empty one, as from a shell variable that is not set.
func notEmpty(value *string) func(string) error {
	return func(text string) error {
		if text == "" {
			return errors.New("it must not be empty")
		}
		*value = text
		return nil
	}
}

// isHuge reports whether text is a range that is more likely a visitor's trap than an operator's wish.
func isHuge(text string) bool {
	network, ok := address.ParseRange(text)
	return ok && network.Bits() < 8 || address.CheckCutOff(text) != nil
}

const unblockHelp = `WHO is a client, an address or a CIDR range. A block that also applies to
others stays. To end a penalty or refill a bucket, use rlserver reset.

Examples:
  rlserver unblock mallory
  rlserver unblock --list drop
`

func unblock(c *call) action {
	var who subjectFlags
	who.register(c.flags)
	c.flags.StringVar(&who.List, "list", "", listFlagUsage)
	c.flags.Func("from", "in place of WHO: the `file` after which a blocklist is named", func(path string) (err error) {
		who.List, err = listName(path, "")
		return err
	})
	return c.withSubject(&who, func(ctx context.Context, about adminapi.Subject) error {
		return c.act(ctx, postRequest(adminapi.UnblockPath, about.Query(), struct{}{}))
	})
}
