package cli

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/rlserver/rlserver/cmd/rlserver/cli/accesslog"
	"github.com/rlserver/rlserver/cmd/rlserver/cli/recordfile"
	"github.com/rlserver/rlserver/cmd/rlserver/cli/replay"
	"github.com/rlserver/rlserver/internal/base/address"
	"github.com/rlserver/rlserver/internal/base/input"
	"github.com/rlserver/rlserver/limit"
	"github.com/rlserver/rlserver/node/config"
)

const replayHelp = `It needs no server. Without --policies it compares candidate limits. A LOG is
in the common or combined format, Envoy's default format, the JSON of nginx,
Caddy, Traefik or Envoy, a log of an AWS load balancer, a W3C log (CloudFront,
IIS) or HAProxy's HTTP log. Docker, Kubernetes, Compose or syslog may wrap its
lines, and gzip may compress it. A folder stands for all files below it. Use -
for standard input.

Examples:
  rlserver replay access.log
  rlserver replay --policies limits.yaml --html report.html access.log*
  rlserver replay --policies limits.yaml --clients clients.csv \
    --field api_key=request.headers.X-Api-Key caddy.log
  rlserver replay --trusted 10.0.0.0/8 --field forwarded=capture1 haproxy.log
  rlserver replay --log-format '$msec $remote_addr "$request" $status' app.log
`

// replayCommand is one run of `rlserver replay`.
type replayCommand struct {
	*call

	options                 replay.Options
	bounds                  *limit.Bounds
	policies, clients, html string // paths
	pathMode                string
}

func (c *replayCommand) run(ctx context.Context) error {
	if err := c.checkFlags(); err != nil {
		return err
	}
	if err := errors.Join(c.checkPage(), c.readPolicies(), c.readClients()); err != nil {
		return err
	}
	report, err := c.replay(ctx)
	if ctx.Err() != nil {
		return errors.New("interrupted")
	}
	if err != nil {
		return err
	}
	return errors.Join(c.print(report), c.writePage(report))
}

func replayLogs(base *call) action {
	c := &replayCommand{call: base, bounds: base.maxLogFlag()}
	o, fs := &c.options, c.flags
	fs.Func("policies", "replay the policies of this `file`", onePath(&c.policies))
	fs.Func("clients", "a `file` of client records, as for rlserver clients import", onePath(&c.clients))
	fs.Func("html", "also write a page with charts to this `file`", onePath(&c.html))
	c.boolFlag(&c.json, "json", "print the report as JSON")
	fs.Func("field", "`NAME=FIELD` reads a value from a JSON field, a W3C field, a variable of "+
		"--log-format, or HAProxy's capture1, capture2 and so on. It can be repeated. "+
		"NAME is api_key, client, tier, attr.NAME, time, address, forwarded, request, method, uri, query or host", o.Fields.Set)
	fs.Func("log-format",
		"read all logs by this `text` of nginx's log_format, bare or the whole directive", o.LogFormat.Set)
	fs.Func("trusted", "the `ranges` of load balancers whose X-Forwarded-For counts, such as 10.0.0.0/8,::1", c.trust)
	c.encodingFlag(&o.Encoding, "the logs and of --clients")
	fs.StringVar(&c.pathMode, "paths", "loose", "the `mode` of matching paths, as in forward-auth: loose or exact")
	config.IntVar(fs, &o.Top, "top", 10, "list this `number` of clients and endpoints")
	return c.run
}

func (c *replayCommand) checkFlags() error {
	o := &c.options
	o.ExactPaths = c.pathMode == "exact"
	o.Candidates = c.html != ""
	if len(c.words) == 0 && !c.isTerminal(c.Stdin) {
		c.words = []string{"-"}
	}
	inputs := append([]string{c.policies, c.clients}, c.words...)
	switch {
	case len(c.words) == 0:
		return c.wrongArguments("a LOG, or - for standard input")
	case slices.Contains(inputs[slices.Index(inputs, "-")+1:], "-"):
		return errors.New("only one file can come from standard input")
	case !o.ExactPaths && c.pathMode != "loose":
		return fmt.Errorf("--paths must be loose or exact, got %q", c.pathMode)
	case o.Top < 1:
		return fmt.Errorf("--top must be at least 1, got %d", o.Top)
	}
	return nil
}

func onePath(path *string) func(string) error {
	return func(value string) error {
		if value == "" || *path != "" {
			return errors.New("want exactly one file")
		}
		*path = value
		return nil
	}
}

func (c *replayCommand) trust(list string) error {
	trusted, bad, ok := address.AppendRanges(c.options.Trusted, list)
	if !ok {
		return fmt.Errorf("want IP addresses or ranges, got %q", bad)
	}
	c.options.Trusted = trusted
	return nil
}

// checkPage fails before the logs are read. It also keeps "--html access.log*" from replacing a log.
func (c *replayCommand) checkPage() error {
	if c.html == "" {
		return nil
	}
	if ext := strings.ToLower(filepath.Ext(c.html)); ext != ".html" && ext != ".htm" {
		return fmt.Errorf("--html needs a file name that ends in .html, got %q", c.html)
	}
	if _, err := os.Stat(filepath.Dir(c.html)); err != nil {
		return fmt.Errorf("--html: %w", err)
	}
	return nil
}

func (c *replayCommand) readPolicies() error {
	if c.policies == "" {
		return nil
	}
	file, err := c.checkPolicyFile(c.policies, *c.bounds)
	if err != nil {
		return err
	}
	if len(file.policies) == 0 {
		return fmt.Errorf("%s has no policies; leave out --policies to compare candidate limits", file.name)
	}
	c.options.Policies = file.policies
	return nil
}

func (c *replayCommand) readClients() error {
	if c.clients == "" {
		return nil
	}
	zone := func() (*time.Location, error) { return commonZone(c.options.Policies) }
	name, file, err := c.readRecordFile(c.clients, recordfile.Options{Encoding: c.options.Encoding, Zone: zone})
	if err != nil {
		return err
	}
	c.warn(name+": ", file.Notes)
	if c.options.Records, err = file.Records(); err != nil {
		return fmt.Errorf("%s: %w", name, err)
	}
	return nil
}

func (c *replayCommand) replay(ctx context.Context) (*replay.Report, error) {
	files, err := c.logFiles()
	if err != nil {
		return nil, err
	}
	line := c.newProgress()
	defer line.clear()
	c.options.Progress = func(requests int64, reached time.Time) {
		line.printf("replayed %d requests, up to %s UTC", requests, reached.Format(time.DateTime))
	}
	return replay.Run(ctx, files, &c.options)
}

func (c *replayCommand) print(report *replay.Report) error {
	c.warn("", report.Warnings)
	if c.json {
		if report.Skipped > 0 {
			fmt.Fprintf(c.Stderr, "warning: skipped lines: %d, first at %v\n", report.Skipped, report.FirstSkipped)
		}
		encoder := json.NewEncoder(c.Stdout)
		encoder.SetIndent("", "  ")
		return encoder.Encode(report)
	}
	var text bytes.Buffer
	printTable(&text, report.Overview())
	for _, table := range report.Tables() {
		fmt.Fprintf(&text, "\n%s\n", table.Title)
		printTable(&text, table.Rows)
	}
	_, err := io.Copy(c.Stdout, &text)
	return err
}

func (c *replayCommand) writePage(report *replay.Report) error {
	if c.html == "" {
		return nil
	}
	var page bytes.Buffer
	if err := report.WriteHTML(&page); err != nil {
		return err
	}
	return os.WriteFile(c.html, page.Bytes(), 0o666)
}

// logList collects the logs of a replay without opening them, because there may be more than can be open.
type logList struct {
	files []accesslog.File
	seen  map[[2]int64][]os.FileInfo // by size and time, so that each is compared with few others
}

func (c *replayCommand) logFiles() ([]accesslog.File, error) {
	list := logList{seen: map[[2]int64][]os.FileInfo{}}
	for _, path := range c.words {
		before := len(list.files)
		if path == "-" {
			list.files = append(list.files, accesslog.Stream("standard input", c.Stdin))
		} else if err := list.add(path); err != nil {
			return nil, err
		}
		if len(list.files) == before {
			return nil, fmt.Errorf("the folder %s has no files", input.Visible(path))
		}
	}
	return list.files, nil
}

// add takes a file, or all that are below a folder and not hidden.
func (l *logList) add(path string) error {
	info, err := os.Stat(path)
	if err != nil {
		return err
	}
	key := [2]int64{info.Size(), info.ModTime().UnixNano()}
	if slices.ContainsFunc(l.seen[key], func(other os.FileInfo) bool { return os.SameFile(info, other) }) {
		return fmt.Errorf("%s is given twice, which would count its requests twice", input.Visible(path))
	}
	l.seen[key] = append(l.seen[key], info)
	if !info.IsDir() {
		open := func() (io.ReadCloser, error) { return os.Open(path) }
		l.files = append(l.files, accesslog.File{Name: input.Visible(path), Open: open, Regular: info.Mode().IsRegular()})
		return nil
	}
	entries, err := os.ReadDir(path)
	for _, entry := range entries {
		if err == nil && !strings.HasPrefix(entry.Name(), ".") {
			err = l.add(filepath.Join(path, entry.Name()))
		}
	}
	return err
}
