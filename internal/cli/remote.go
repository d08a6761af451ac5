package cli

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"net/http"
	"net/url"
	"strings"

	"github.com/rlserver/rlserver/internal/config"
)

// remote is a subcommand that calls one route of the admin server, and prints the response as text or
// as JSON. It judges nothing itself, so it agrees with the status page.
type remote struct {
	Process

	flags  *flag.FlagSet
	server adminClient
	json   bool
}

// errPrinted makes a subcommand exit with 1. Its output has already said why.
var errPrinted = errors.New("see the output")

// remoteCommand returns a subcommand for the table. needs is the ACL category of its route.
func remoteCommand(name, needs string, run func(*remote, context.Context, []string) error) subcommand {
	return func(ctx context.Context, args []string, p Process) int {
		c := &remote{Process: p, flags: flag.NewFlagSet("rlserver "+name, flag.ContinueOnError)}
		c.server.resource.rights = name + " needs the ACL category " + needs
		c.server.ifUnknown = "The request was sent and may have taken effect. Check with rlserver explain, or repeat it"
		c.server.flags(c.flags)
		c.flags.Var((*config.Bool)(&c.json), "json", "print the server's response as JSON")
		err := run(c, ctx, args)
		if errors.Is(err, errPrinted) {
			return 1
		}
		return exitCode(name, err, p.Stderr)
	}
}

// wrongArguments returns the error for arguments other than those that want describes.
func (c *remote) wrongArguments(want string, words []string) error {
	if len(words) > 0 {
		want += fmt.Sprintf(", got %q", strings.Join(words, " "))
	}
	return fmt.Errorf("want %s; see %s --help", want, c.flags.Name())
}

// call sends q and decodes the response as decode does. Then it prints the response with show, or as JSON.
func (c *remote) call(ctx context.Context, q request, proof string, result any, show func()) error {
	if err := c.server.open(c.flags, c.shell()); err != nil {
		return err
	}
	defer c.server.close()
	response, err := c.server.decode(ctx, q, proof, result)
	if err != nil {
		return err
	}
	if !c.json {
		show()
		return nil
	}
	var indented bytes.Buffer
	_ = json.Indent(&indented, bytes.TrimSpace(response), "", "  ") // decode has checked the syntax
	for line := range strings.SplitSeq(indented.String(), "\n") {
		fmt.Fprintln(c.Stdout, escapeUnprintable(line))
	}
	return nil
}

// decode sends q, and decodes the response into result. A response without the field proof is from
// another program.
func (r *adminClient) decode(ctx context.Context, q request, proof string, result any) ([]byte, error) {
	response, err := r.do(ctx, q)
	if err != nil {
		return nil, err
	}
	var fields map[string]json.RawMessage
	if json.Unmarshal(response, &fields) != nil || fields[proof] == nil || json.Unmarshal(response, result) != nil {
		return nil, r.at(q.path).unexpectedResponse(q.changes)
	}
	return response, nil
}

func getRequest(path string, query url.Values) request {
	return request{method: http.MethodGet, path: path, query: query}
}

// postRequest returns a request that changes something. body is a type of adminapi.
func postRequest(path string, query url.Values, body any) request {
	text, _ := json.Marshal(body) // strings and integers cannot fail
	return request{
		method: http.MethodPost, path: path, query: query,
		body: text, bodyType: "application/json", changes: true,
	}
}
