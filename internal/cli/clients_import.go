package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"os"
	"slices"
	"strconv"
	"time"

	"github.com/rlserver/rlserver/internal/input"
	"github.com/rlserver/rlserver/internal/recordfile"
	"github.com/rlserver/rlserver/internal/recordjson"
	"github.com/rlserver/rlserver/policy"
)

const importHelp = `FILE is CSV or JSON Lines; use - for standard input. It has this form:

  client,tier,api_key,anchor,attr.region
  acme,pro,first-secret,2026-01-31,eu
  acme,pro,second-secret,2026-01-31,eu

Only client is required. api_key_hash takes a key's SHA-256 in hex; only hashes
are sent. Keys are added, never revoked. An empty cell removes its value, and
an absent column keeps it. The whole file is checked before the first change.
An import that stops halfway exits with 2, and can be repeated.

For a billing system's export, name its columns with --column. Other columns
are not sent, unless they have one of the headers above. An anchor in Unix
seconds, with Z, UTC or an offset, or below a header like "Created (UTC)" is
converted to the ZONE of the policies with months.

Harmful effects, such as "moves 96 billing dates", come first, on standard
error. On a terminal, the command then asks before it changes anything.

Examples:
  rlserver clients import --dry-run customers.csv
  rlserver clients import --replace --password-file admin.secret customers.csv
  rlserver clients import subscriptions.csv --column client='Customer ID' \
    --column tier=Plan --column anchor='Start Date (UTC)'
`

const (
	clientsPath   = "/v1/clients"
	maxImportFile = 1 << 30 // bytes
	maxBatchSize  = 1 << 20 // bytes of a request after which no further change is added
)

// importer runs one import.
type importer struct {
	*call

	dryRun, replace bool
	options         recordfile.Options
	zone            string // of --policy-zone
	zoneUsed        bool
	warnings        []string // of the server, without repeats
	effects         []string // the harmful ones
}

func importClients(c *call) action {
	im := importer{call: c}
	c.boolFlag(&im.dryRun, "dry-run", "check the file and count the changes, but change nothing")
	c.boolFlag(&im.replace, "replace", "delete the records of the clients that the file does not name")
	c.flags.Func("column", "read a field from the column with another header, as `field=header`; may be repeated",
		im.options.SetColumn)
	c.flags.Func("date-order", "`order` of anchors like 03/04/2026: dmy, mdy or ymd (default: that of the anchors "+
		"with only one meaning)", im.options.SetDateOrder)
	c.flags.Func("policy-zone", "the policies' `zone`, if they have several, do not exist yet, or the user may not "+
		"read them", im.setZone)
	return im.run
}

func (im *importer) run(ctx context.Context) error {
	plan, err := im.plan(ctx)
	if err != nil {
		return err
	}
	if len(im.effects) > 0 && !im.dryRun {
		question := fmt.Sprintf("Add %d, change %d and delete %d records?", plan.Added, plan.Changed, plan.Deleted)
		if err := im.confirm(ctx, question); err != nil {
			return err
		}
	}
	format := "a dry run: %d to add, %d to change, %d to delete, %d unchanged\n"
	if !im.dryRun {
		format = "%d added, %d changed, %d deleted, %d unchanged\n"
		if err := im.write(ctx, plan.Changes); err != nil {
			return err
		}
	}
	fmt.Fprintf(im.Stdout, format, plan.Added, plan.Changed, plan.Deleted, plan.Unchanged)
	return nil
}

// plan reads the file and the server's records, and returns the changes if all can be made.
func (im *importer) plan(ctx context.Context) (recordfile.Plan, error) {
	im.options.Zone = func() (*time.Location, error) { return im.findZone(ctx) }
	name, file, err := im.readRecordFile(im.words[0], im.options)
	if err != nil {
		return recordfile.Plan{}, err
	}
	defer func() { im.warn(name+": ", slices.Concat(im.effects, file.Notes, im.warnings)) }()
	existing := (*policy.Records)(nil).Copy()
	if err := im.server.eachRecord(ctx, true, existing.Put); err != nil {
		return recordfile.Plan{}, err
	}
	plan, err := file.Plan(existing, im.replace)
	if err == nil && im.zone != "" && !im.zoneUsed {
		err = errors.New("--policy-zone has no effect, because no anchor is in Unix seconds or has Z, UTC or an offset")
	}
	if err == nil {
		err = im.checkRights(ctx, plan.Changes)
	}
	if err != nil {
		return plan, fmt.Errorf("%s: %w", name, err)
	}
	im.effects = im.effectsOf(ctx, plan)
	return plan, nil
}

func (im *importer) effectsOf(ctx context.Context, plan recordfile.Plan) (effects []string) {
	var rules []*policy.Rule
	if len(plan.Harm.Anchors) > 0 {
		if all, err := im.server.policies(ctx); err == nil { // a user with only @clients cannot read them
			rules = all
		}
	}
	add := func(verb string, n int, noun string) {
		if n > 0 {
			effects = append(effects, verb+" "+amount(int64(n), noun, noun+"s"))
		}
	}
	add("deletes", plan.Deleted, "record")
	add("revokes", plan.Harm.RevokedKeys, "API key")
	add("moves", plan.Harm.MovedDates(rules), "billing date")
	add("removes the tier of", plan.Harm.LostTiers, "client")
	return effects
}

// readRecordFile reads the file at path, or stdin if path is -. It prints the file's notes only if it fails.
func (c *call) readRecordFile(path string, o recordfile.Options) (name string, _ *recordfile.File, _ error) {
	name, raw, err := readLargeArgument(path, c.Stdin)
	if err != nil {
		return "", nil, err
	}
	file, err := recordfile.Read(raw, o)
	if err != nil {
		c.warn(name+": ", file.Notes)
		return "", nil, fmt.Errorf("%s: %w", name, err)
	}
	return name, file, nil
}

// readLargeArgument is like readArgument, but takes up to maxImportFile bytes and does not decode them.
func readLargeArgument(path string, stdin io.Reader) (name string, raw []byte, err error) {
	name, source := "standard input", stdin
	if path != "-" {
		f, err := os.Open(path)
		if err != nil {
			return "", nil, err
		}
		defer f.Close() //nolint:errcheck // it was only read
		name, source = path, f
	}
	raw, err = io.ReadAll(io.LimitReader(source, maxImportFile+1))
	if len(raw) > maxImportFile {
		err = fmt.Errorf("%s is longer than 1 GiB; import it in parts", name)
	}
	return name, raw, err
}

// checkRights asks the server about the clients that the user's key patterns hide, and for its warnings.
func (im *importer) checkRights(ctx context.Context, changes []*recordfile.Change) error {
	var problems recordfile.Problems
	for len(changes) > 0 {
		n, refused, err := im.sendBatch(ctx, changes, true)
		if err != nil {
			return err
		}
		for _, r := range refused {
			problems.Add(changes[min(r.Index, uint(n-1))].Line, errors.New(input.Visible(r.Detail)))
		}
		changes = changes[n:]
	}
	return problems.Err()
}

// write makes the changes. Its error says how far it came.
func (im *importer) write(ctx context.Context, changes []*recordfile.Change) error {
	im.server.beginBatch()
	for done := 0; done < len(changes); {
		n, _, err := im.sendBatch(ctx, changes[done:], false)
		if err != nil && done == 0 && !im.server.unknown {
			return err
		}
		if err != nil {
			return unfinishedError{fmt.Errorf("%w\nThe import stopped after %d of %d changes. Run it again to finish it",
				err, done, len(changes))}
		}
		done += n
	}
	return nil
}

// unfinishedError is the error of a command that made some of its changes. It has the exit code of
// an unknown outcome.
type unfinishedError struct{ error }

// Is implements the interface of errors.Is.
func (unfinishedError) Is(target error) bool { return target == policy.ErrOutcomeUnknown }

// refusal is a change that the user may not make.
type refusal struct {
	Index  uint
	Detail string
}

// sendBatch sends the first n changes, which fit into one request.
func (im *importer) sendBatch(
	ctx context.Context, changes []*recordfile.Change, dryRun bool,
) (n int, _ []refusal, _ error) {
	body, before := make([]byte, 0, maxBatchSize), byte('[')
	for ; n < min(len(changes), policy.MaxRecordChanges) && len(body) < maxBatchSize; n++ {
		body = recordjson.AppendChange(append(body, before), &changes[n].RecordChange)
		before = ','
	}
	q := request{
		method: http.MethodPatch, path: clientsPath, retry: true,
		query:   url.Values{"dry_run": {strconv.FormatBool(dryRun)}},
		body:    append(body, ']'),
		changes: !dryRun,
	}
	var result struct {
		Refused  []refusal
		Warnings []string
	}
	if _, err := im.server.decode(ctx, q, "refused", &result); err != nil {
		return 0, nil, err
	}
	im.warnings = append(im.warnings, result.Warnings...)
	slices.Sort(im.warnings)
	im.warnings = slices.Compact(im.warnings)
	return n, result.Refused, nil
}
