package cli

import (
	"context"
	"fmt"
	"io"
	"net/url"
	"strconv"
	"strings"

	"github.com/rlserver/rlserver/internal/base/input"
)

const clientsListHelp = `The records are sorted by name. rlserver usage shows how much each client has
used, and rlserver clients export writes all records to a file.

Examples:
  rlserver clients list
  rlserver clients list --from m --count 1000 --json
`

// recordList is a page of records as the admin server sends it.
type recordList struct {
	Clients []shownRecord
	Next    string
}

func listClients(c *call) action {
	count := c.flags.String("count", "100", "maximum `number` of records")
	from := c.flags.String("from", "", "begin at this `name`")
	return func(ctx context.Context) error {
		var list recordList
		q := getRequest(clientsPath, url.Values{"count": {*count}, "from": {*from}})
		return c.show(ctx, q, "clients", &list, func() { list.print(c.Stdout) })
	}
}

func (l *recordList) print(w io.Writer) {
	if len(l.Clients) == 0 {
		fmt.Fprintln(w, "No records were found. rlserver clients set or rlserver clients import adds them.")
		return
	}
	cells := [][]string{{"CLIENT", "TIER", "ANCHOR", "API KEYS", "ATTRIBUTES"}}
	for i := range l.Clients {
		r := &l.Clients[i]
		keys := strconv.Itoa(len(r.Hashes))
		cells = append(cells, []string{r.Name, r.Tier, r.Anchor, keys, strings.Join(r.attributes(), " ")})
	}
	printTable(w, cells)
	if l.Next != "" {
		fmt.Fprintln(w, "\nThere are more records. To go on, add --from", input.Visible(shellQuote(l.Next)))
	}
}
