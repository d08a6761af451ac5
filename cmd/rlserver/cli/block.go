package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net/netip"
	"os"
	"path/filepath"
	"regexp"
	"time"

	"github.com/rlserver/rlserver/cmd/rlserver/cli/listfile"
	"github.com/rlserver/rlserver/internal/base/address"
	"github.com/rlserver/rlserver/internal/base/input"
	"github.com/rlserver/rlserver/internal/base/rangeset"
	"github.com/rlserver/rlserver/ops/adminapi"
	"github.com/rlserver/rlserver/policy"
)

const listHelp = `--from FILE has an address, a CIDR range, or a start and an end at the start of
each line, as CSV files and the lists of FireHOL, Spamhaus DROP, ipsum and Tor
have. Or it is JSON with arrays of ranges, as from AWS, Google and GitHub. It
may be gzip, and have 64 MiB when unpacked. It replaces the earlier list of the
same name. With FILE, the default --timeout is 1m.

If the earlier one ends later, its end stays, unless you add --shorten.
`

const blockHelp = `WHO is a client, an address or a CIDR range. A script that does not control the
name must use --client, because a client can be named like a range.

` + listHelp + `
Examples:
  rlserver block mallory --for 1h
  rlserver block 203.0.113.0/24
  rlserver block --from drop.txt
  rlserver block --from aws.json --select service=EC2 --select region=us-east-1
`

// blockFlags holds the flags that block and exempt share.
type blockFlags struct {
	listfile.Options

	body       adminapi.BlockRequest
	from, name string
	encoding   input.Encoding
}

// register adds the flags. what is the thing that the command stores.
func (f *blockFlags) register(c *call, what string) {
	f.Selected = input.Selection{}
	c.flags.Func("for", "`time` until the "+what+" ends, such as 15m or 7d; without it, until it is removed",
		notEmpty(&f.body.For))
	c.boolFlag(&f.body.Shorten, "shorten", "use --for even if the earlier "+what+" would end later")
	c.flags.StringVar(&f.from, "from", "", "a `file` with a list, or - for standard input")
	c.flags.StringVar(&f.name, "name", "", "`name` of the list (default: the file's name without its extension)")
	c.flags.Func("select", "a `part` of the file: a key such as hooks, or a field or column such as "+
		"service=S3,EC2; if repeated, an entry needs one value of each field", f.Selected.Add)
	c.encodingFlag(&f.encoding, "the list")
	c.boolFlag(&f.AllowWide, "allow-wide", "accept a range or a list that looks too wide, as with 203.0.113.0/2")
	c.boolFlag(&f.body.DryRun, "dry-run", "check the list and count its changes, but change nothing")
}

func block(c *call) action {
	var who subjectFlags
	var f blockFlags
	who.register(c.flags)
	f.register(c, "block")
	return func(ctx context.Context) (err error) {
		if who.List, err = listName(f.from, f.name); err != nil {
			return err
		}
		about, ok := who.subject(c.words)
		switch {
		case !ok:
			return c.wrongArguments("one client, address or range, or else --from FILE")
		case who.Policy != "" && who.Bucket == "":
			return errors.New("--policy needs --bucket; a block denies all requests, not only those of one policy")
		case (len(f.Selected) > 0 || f.body.DryRun) && f.from == "":
			return errors.New("--select and --dry-run need --from FILE")
		}
		return f.send(ctx, c, adminapi.BlockPath, about)
	}
}

func (f *blockFlags) send(ctx context.Context, c *call, path string, about adminapi.Subject) (err error) {
	if f.body.Shorten && f.body.For == "" {
		return fmt.Errorf("--shorten needs --for; to end it at once, use rlserver un%s", f.Verb())
	}
	if f.from == "" && c.isSet("encoding") {
		return errors.New("--encoding needs --from FILE")
	}
	if f.from != "" {
		if f.body.Addresses, err = c.loadBlocklist(f.from, f.encoding, f.Options); err != nil {
			return fmt.Errorf("%w\nNothing was changed", err)
		}
		if !c.json {
			fmt.Fprintf(c.Stdout, "Addresses and ranges for the list %s: %d.\n",
				input.Visible(about.List), len(f.body.Addresses))
		}
		if !c.isSet("timeout") {
			c.server.timeout = time.Minute // a long list takes many writes
		}
	}
	query := about.Query()
	for name, set := range map[string]bool{
		adminapi.ShortenParameter:   f.body.Shorten,
		adminapi.AllowWideParameter: f.AllowWide,
		adminapi.DryRunParameter:    f.body.DryRun,
	} {
		if set {
			query.Set(name, "true")
		}
	}
	if len(f.body.Addresses) >= policy.MinPacked { // this form takes the server the least time
		parse := func(text string) (netip.Prefix, bool) { return address.ParseListed(text, !f.Exempt) }
		f.body.Addresses = []string{rangeset.Parse(f.body.Addresses, parse).Text()}
	}
	q := postRequest(path, query, f.body)
	q.changes = !f.body.DryRun
	return c.act(ctx, q)
}

// namedAfterFile stores the name of the list that was loaded from a flag's file.
func namedAfterFile(name *string) func(string) error {
	return func(path string) (err error) {
		*name, err = listName(path, "")
		return err
	}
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
	c.flags.Func("from", "in place of WHO: the `file` after which a blocklist is named", namedAfterFile(&who.List))
	return c.withSubject(&who, func(ctx context.Context, about adminapi.Subject) error {
		return c.act(ctx, postRequest(adminapi.UnblockPath, about.Query(), struct{}{}))
	})
}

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

// fileSuffix matches an extension, with what a browser or wget adds to the name of a second download.
var fileSuffix = regexp.MustCompile(`( ?\(\d+\))?(\.[a-zA-Z]+)?(( ?\(\d+\))?\.gz)?(\.\d)?$`)

var descriptorPath = regexp.MustCompile(`^/(dev|dev/fd|proc/[^/]+/fd)/[^/]+$`)

var notInListName = regexp.MustCompile(`[^\pL\pN_.-]+`)

// listName returns the name of the blocklist for the flags --from and --name, or "" without them.
func listName(from, name string) (string, error) {
	switch {
	case from == "" && name != "":
		return "", errors.New("--name needs --from FILE")
	case from == "" || name != "":
		return name, nil
	case from == "-" || descriptorPath.MatchString(from): // all piped lists would replace each other
		return "", errors.New("a list from a pipe needs --name NAME, by which a newer copy replaces it")
	}
	base := filepath.Base(from)
	return notInListName.ReplaceAllString(cmp.Or(fileSuffix.ReplaceAllString(base, ""), base), "-"), nil
}

// readList returns the text of the file at path, or of standard input for -, and a name for messages.
// The file may be packed with gzip.
func (c *call) readList(path string, encoding input.Encoding) (name string, _ input.File, _ error) {
	name, source := "standard input", c.Stdin
	if path != "-" {
		f, err := os.Open(path)
		if err != nil {
			return "", input.File{}, err
		}
		defer f.Close() //nolint:errcheck // it was only read
		name, source = path, f
	}
	unpacked, err := input.Unpack(source)
	if err != nil {
		return "", input.File{}, fmt.Errorf("%s cannot be read: %w", name, err)
	}
	file, err := encoding.ReadUpTo(unpacked, name, adminapi.MaxListBytes)
	if errors.Is(err, io.ErrUnexpectedEOF) {
		err = errors.New(name + " ends in the middle of its gzip data; download it again")
	}
	return name, file, err
}

// loadBlocklist returns the addresses and ranges in the list at path.
func (c *call) loadBlocklist(path string, encoding input.Encoding, o listfile.Options) ([]string, error) {
	name, file, err := c.readList(path, encoding)
	if err != nil {
		return nil, err
	}
	all, warnings, err := listfile.Read(name, file, o)
	printParagraphs(c.Stderr, "warning: ", warnings...)
	return all, err
}
