package cli

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strconv"

	"github.com/rlserver/rlserver/internal/recordfile"
	"github.com/rlserver/rlserver/internal/recordjson"
	"github.com/rlserver/rlserver/policy"
)

const clientsUsage = `rlserver clients: import or export client records

Usage:
  rlserver clients import [flags] FILE   add and change the server's records
  rlserver clients export [flags]        print the server's records

A record holds a client's tier, attributes, API keys and billing date.
Each command lists its flags with --help.

Example:
  # Preview the changes, then make them.
  rlserver clients import --dry-run customers.csv
  rlserver clients import customers.csv
` + policiesExits

func clientsResource() resource {
	const rights = "import needs the ACL category @clients or @admin, export also works with @read"
	return resource{"/v1/clients", "records", rights}
}

// clientsCommand runs `rlserver clients`. It returns one of the exit codes listed in policiesExits.
func clientsCommand(ctx context.Context, args []string, sh shell, tick ticker, stderr io.Writer) int {
	return exitCode("clients", runClients(ctx, args, sh, tick, stderr), stderr)
}

func runClients(ctx context.Context, args []string, sh shell, tick ticker, stderr io.Writer) error {
	if len(args) == 0 {
		return errors.New("want import or export; see rlserver clients --help")
	}
	var err error
	switch args[0] {
	case "import":
		err = importClients(ctx, args[1:], sh, tick, stderr)
	case "export":
		err = exportClients(ctx, args[1:], sh)
	case "help", "-h", "-help", "--help":
		fmt.Fprint(sh.stdout, clientsUsage)
	default:
		return fmt.Errorf("want import or export, got %q; see rlserver clients --help", args[0])
	}
	if err != nil {
		return fmt.Errorf("%s: %w", args[0], err)
	}
	return nil
}

const clientsExportUsage = `rlserver clients export: print the client records of a running server

Usage: rlserver clients export [flags]

The output is a file for rlserver clients import. It has the hashes of API
keys, and no grants. Importing it unedited to the same server changes nothing.

Example:
  rlserver clients export > customers.csv
`

// exportClients runs `rlserver clients export`. It prints nothing unless it has fetched all records.
func exportClients(ctx context.Context, args []string, sh shell) error {
	server := adminClient{resource: clientsResource()}
	fs := flag.NewFlagSet("rlserver clients export", flag.ContinueOnError)
	server.flags(fs)
	format := fs.String("format", "csv", "`format` of the output: csv or jsonl")
	words, err := parseFlags(fs, args, clientsExportUsage, readExits, sh.stdout)
	if err != nil {
		return err
	}
	write := recordfile.WriteCSV
	switch {
	case len(words) > 0:
		return fmt.Errorf("unexpected argument %q; to write a file, redirect the output: > FILE", words[0])
	case *format == "jsonl":
		write = recordfile.WriteJSONLines
	case *format != "csv":
		return fmt.Errorf("--format must be csv or jsonl, got %q", *format)
	}
	if err := server.open(fs, sh); err != nil {
		return err
	}
	defer server.close()
	var all []policy.Record
	err = server.eachRecord(ctx, server.do, false, func(r *policy.Record) { all = append(all, *r) })
	if err != nil {
		return err
	}
	return write(sh.stdout, all)
}

// recordPage is the number of records per request, which is the server's maximum.
const recordPage = 10_000

// eachRecord passes all records to use, in name order and without versions. It sends its requests with do.
// With latest, the records include every earlier change through any node; a gateway refuses that.
func (r *adminClient) eachRecord(ctx context.Context, do sender, latest bool, use func(*policy.Record)) error {
	for from := ""; ; {
		response, err := do(ctx, request{method: http.MethodGet, query: url.Values{
			"from": {from}, "count": {strconv.Itoa(recordPage)}, "latest": {strconv.FormatBool(latest && from == "")},
		}})
		if err != nil {
			return err
		}
		next, err := recordjson.ReadPage(response, use)
		if err != nil || next != "" && next <= from { // a cursor that does not advance would loop forever
			return r.unexpectedResponse(false)
		}
		if from = next; from == "" {
			return nil
		}
	}
}

// sender sends a request, as adminClient.do does.
type sender func(context.Context, request) ([]byte, error)
