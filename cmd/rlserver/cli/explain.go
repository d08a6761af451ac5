package cli

import (
	"context"
	"fmt"
	"io"
	"strings"

	"github.com/rlserver/rlserver/ops/adminapi"
	"github.com/rlserver/rlserver/report/display"
)

const explainHelp = `WHO is a client, an address, a range, another value of a policy's PER, a key of
RL.ALLOW, a value in Envoy's descriptors, or what rlserver top lists. Nothing
is charged. Give an API key with --api-key-file, so that it stays out of the
shell's history and the list of processes.

The last table has the denials of the past day, if there were any.

Examples:
  rlserver explain mallory
  rlserver explain 192.0.2.7 --endpoint 'POST /login'
  rlserver explain alice --address 192.0.2.7
  rlserver explain --api-key-file - <key.txt
  rlserver explain --policy envoy:edge --bucket 'plan=free user=ada'
`

const listFlagUsage = "in place of WHO: the `name` of a blocklist"

func explain(c *call) action {
	var who subjectFlags
	who.register(c.flags)
	who.registerRequest(c.flags)
	c.flags.StringVar(&who.List, "list", "", listFlagUsage+" or an allow list")
	return c.withSubject(&who, func(ctx context.Context, about adminapi.Subject) error {
		var e adminapi.Explanation
		q, err := who.withKey(getRequest(adminapi.ExplainPath, about.Query()), c.Stdin)
		if err != nil {
			return err
		}
		return c.show(ctx, q, "verdict", &e, func() { printExplanation(c.Stdout, &e) })
	})
}

// withSubject returns the action of a command that is about one subject.
func (c *call) withSubject(who *subjectFlags, run func(context.Context, adminapi.Subject) error) action {
	return func(ctx context.Context) error {
		about, ok := who.subject(c.words)
		if !ok {
			return c.wrongArguments("one WHO, such as a client, an address or a key, or one flag in its place")
		}
		return run(ctx, about)
	}
}

func printExplanation(w io.Writer, e *adminapi.Explanation) {
	printWrapped(w, "", e.Verdict)
	printParagraphs(w, "", e.Notes...)
	printRemedies(w, e.Rows)
	if len(e.Rows) > 0 {
		fmt.Fprintln(w)
		printRows(w, e.Rows)
	}
	if len(e.Record) > 0 {
		fmt.Fprintln(w)
	}
	for _, fact := range e.Record {
		printWrapped(w, "", fact.Name+": "+fact.Value)
	}
	if len(e.Denials) > 0 {
		fmt.Fprintln(w)
		printDenials(w, e.Denials)
	}
}

func printDenials(w io.Writer, all []adminapi.Denials) {
	cells := [][]string{{"DENIED BY", "FIRST", "LAST", "REQUESTS"}}
	for _, d := range all {
		if d.Fallback {
			d.Policy += " (fallback)"
		}
		first, last := display.Time(d.FirstMS*1e6), display.Time(d.LastMS*1e6)
		cells = append(cells, []string{d.Policy, first, last, display.Count(d.Count)})
	}
	printTable(w, cells)
}

// printRows prints a table. Each rule is below its row, because it can be long.
func printRows(w io.Writer, rows []adminapi.ExplainedRow) {
	cells := [][]string{{"POLICY", "STATE", "LEFT", "PASSES", "BUCKET"}}
	for i := range rows {
		row := &rows[i]
		cells = append(cells, []string{row.Policy, row.State, row.Left, row.Again, row.Bucket})
	}
	lines := alignColumns(cells)
	fmt.Fprintln(w, lines[0])
	for i := range rows {
		fmt.Fprintln(w, lines[i+1])
		printWrapped(w, "  ", rows[i].Rule)
		printParagraphs(w, "  ", rows[i].Used, rows[i].Previous)
	}
}

// printRemedies prints for each row that denies the command that ends only this denial. It suggests none for a
// quota that the subject's requests may not even use.
func printRemedies(w io.Writer, rows []adminapi.ExplainedRow) {
	const grantAdvice = "To add units to this quota: rlserver grant"
	printed := map[string]bool{}
	for i := range rows {
		row := &rows[i]
		if !row.Denies || row.Query == "" || printed[row.Query] {
			continue
		}
		printed[row.Query] = true
		switch {
		case row.State == "blocks":
			fmt.Fprintln(w, "To lift the block: rlserver unblock", argumentsFor(row.Query))
		case row.Shared:
			fmt.Fprintln(w, "To refill the shared bucket: rlserver reset", argumentsFor(row.Query))
		case row.WaitMS < 0, row.Quota && row.Other:
		case strings.HasPrefix(row.GrantTo, "-"): // a visitor may call itself like a flag
			fmt.Fprintln(w, grantAdvice, "--policy", shellQuote(row.Policy), "--", shellQuote(row.GrantTo), "UNITS")
		case row.GrantTo != "":
			fmt.Fprintln(w, grantAdvice, shellQuote(row.GrantTo), "UNITS --policy", shellQuote(row.Policy))
		case row.Quota:
			fmt.Fprintln(w, "To erase this quota's count: rlserver reset", argumentsFor(row.Query))
		default:
			fmt.Fprintln(w, "To refill only this bucket: rlserver reset", argumentsFor(row.Query))
		}
	}
}
