package cli

import (
	"context"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"github.com/rlserver/rlserver/internal/base/input"
	"github.com/rlserver/rlserver/report/display"
)

const clientsGetHelp = `It prints the tier, the billing date, the attributes, the SHA-256 of each API
key, and the grants. rlserver explain shows what is left of the limits.

Example:
  rlserver clients get acme
`

const clientsDeleteHelp = `The client's API keys stop working. Its used units and grants stay, and
rlserver undo brings the record back. On a terminal, the command asks first.

Example:
  rlserver clients delete acme
`

// shownRecord is a record as the admin server sends it.
type shownRecord struct {
	Name, Tier, Anchor string
	Attr               map[string]string
	Hashes             []string `json:"api_key_hash"`
	Version            uint64   // 0 if there is no record
	Grants             []struct {
		Bucket string
		Units  int64
		EndMS  int64 `json:"end_ms"`
	}
	Warnings []string
}

// recordRequest returns a request for the record of a client. It escapes dots too, because a name may be "..".
func recordRequest(method, name string) request {
	path := clientsPath + "/" + strings.ReplaceAll(url.PathEscape(name), ".", "%2E")
	return request{method: method, path: path, changes: method != http.MethodGet}
}

// latestRecord returns a client's record, with every earlier change through any node.
func (r *adminClient) latestRecord(ctx context.Context, name string) (shownRecord, error) {
	var page struct{ Clients []shownRecord }
	q := getRequest(clientsPath, url.Values{"from": {name}, "count": {"1"}, "latest": {"true"}})
	if _, err := r.decode(ctx, q, "clients", &page); err != nil || len(page.Clients) == 0 || page.Clients[0].Name != name {
		return shownRecord{}, err
	}
	return page.Clients[0], nil
}

func getClient(ctx context.Context, c *call) error {
	var record shownRecord
	return c.show(ctx, recordRequest(http.MethodGet, c.words[0]), "version", &record, func() { record.print(c.Stdout) })
}

func deleteClient(ctx context.Context, c *call) error {
	name := c.words[0]
	record, err := c.server.latestRecord(ctx, name)
	if err != nil {
		return err
	}
	if record.Version == 0 {
		return fmt.Errorf("no record that your user sees is named %q", name)
	}
	keys := display.Plural(len(record.Hashes), "API key")
	what := fmt.Sprintf("the record of %s, with %s", input.Visible(name), keys)
	if err := c.confirm(ctx, "Delete "+what+"?"); err != nil {
		return err
	}
	q := recordRequest(http.MethodDelete, name)
	q.alsoOK = http.StatusNoContent
	if _, err := c.server.do(ctx, q); err != nil {
		return err
	}
	fmt.Fprintf(c.Stdout, "Deleted %s.\n", what)
	return nil
}

// attributes returns name=value for each attribute, sorted by name.
func (r *shownRecord) attributes() (pairs []string) {
	for _, name := range slices.Sorted(maps.Keys(r.Attr)) {
		pairs = append(pairs, name+"="+r.Attr[name])
	}
	return pairs
}

func (r *shownRecord) print(w io.Writer) {
	rows := [][]string{{"client", r.Name}, {"tier", r.Tier}, {"anchor", r.Anchor}}
	for _, pair := range r.attributes() {
		rows = append(rows, []string{"attribute", pair})
	}
	for _, hash := range r.Hashes {
		rows = append(rows, []string{"key hash", hash})
	}
	for _, g := range r.Grants {
		rows = append(rows, []string{"grant", display.Grant(g.Units, g.Bucket, g.EndMS*1e6)})
	}
	printTable(w, rows)
}
