package cli

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/rlserver/rlserver/internal/base/input"
	"github.com/rlserver/rlserver/node/config"
	"github.com/rlserver/rlserver/ops/adminapi"
	"github.com/rlserver/rlserver/report/activity"
)

const statusHelp = `Any node or gateway answers for the whole cluster. The cluster needs attention
if limits do not hold or data is at risk. Other findings are notes.

Examples:
  rlserver status --url https://10.0.0.1:8379 --password-file admin.secret
  rlserver status --wait 2m
`

const statusExits = `
Exit codes:
  0  healthy, perhaps with notes
  1  the cluster needs attention, or the node cannot be asked
`

const statusPath = "/v1/status"

func status(c *call) action {
	var patience time.Duration
	c.flags.Var(config.Duration(&patience), "wait", "maximum `time` to wait until the node answers and the cluster is healthy")
	return func(ctx context.Context) error {
		if patience < 0 {
			return fmt.Errorf("--wait must be a positive time, such as 2m, got %s", patience)
		}
		return c.showStatus(ctx, patience)
	}
}

// showStatus prints the first status that is healthy, or the last one.
func (c *call) showStatus(ctx context.Context, patience time.Duration) error {
	var s adminapi.Status
	var response []byte
	var err error
	verdict := c.poll(ctx, patience, func(ctx context.Context) error {
		s = adminapi.Status{}
		response, err = c.server.decode(ctx, getRequest(statusPath, nil), "needs_attention", &s)
		switch {
		case isRefusal(err):
			return nil // waiting does not cure a wrong password
		case s.NeedsAttention:
			return errPrinted
		}
		return err
	})
	if _, silent := errors.AsType[noResponseError](err); silent {
		return fmt.Errorf("%w\nIf this node is down, start it, or ask another one with --url", err)
	}
	if err != nil {
		return err
	}
	c.printResponse(response, func() { printStatus(c.Stdout, &s) })
	return verdict
}

func printStatus(w io.Writer, s *adminapi.Status) {
	verdict := "Healthy."
	if s.NeedsAttention {
		verdict = "NEEDS ATTENTION."
	}
	rates := fmt.Sprintf("Per second: %.1f allowed, %.1f denied", s.Rates.Allowed, s.Rates.Denied)
	if s.Rates.Fallbacks > 0 {
		rates += fmt.Sprintf(", %.1f fallbacks", s.Rates.Fallbacks)
	}
	fmt.Fprintf(w, "%s %s.\n\n", verdict, rates)
	for _, f := range s.Findings {
		label := "Problem: "
		if f.Note {
			label = "Note:    "
		}
		printWrapped(w, label, f.Problem)
		printParagraphs(w, "Do:      ", f.Action)
		fmt.Fprintln(w)
	}
	rows := [][]string{{"NODE", "ROLE", "STATE", "SLOTS", "KEYS", "MEMORY", "DISK", "UPTIME", "VERSION"}}
	listed, healthy := splitGateways(s)
	for i := range listed {
		rows = append(rows, nodeRow(&listed[i]))
	}
	printTable(w, rows)
	if len(healthy) > 0 {
		fmt.Fprintln(w)
		printWrapped(w, "", summarizeGateways(healthy))
	}
	if s.Home != "" {
		fmt.Fprintf(w, "\nThe home is %s. It gets all slots, so its callers wait for no other node.\n", s.Home)
	}
	if s.SlotsToMove > 0 && activity.Rebalance(s.Rebalance).Moves() {
		fmt.Fprintf(w, "\nSlots that have yet to move: %d. rlserver cluster watch shows the progress.\n", s.SlotsToMove)
	}
}

// maxGatewayRows is the number of healthy gateways that still get a row each.
const maxGatewayRows = 3

// splitGateways returns the nodes that get a row, and the healthy gateways if there are too many for that.
func splitGateways(s *adminapi.Status) (listed, healthy []adminapi.Node) {
	for _, n := range s.Nodes {
		named := slices.ContainsFunc(s.Findings, func(f adminapi.Finding) bool { return f.Node == n.Name })
		if n.Role == adminapi.RoleGateway && n.Figures != nil && !named {
			healthy = append(healthy, n)
		} else {
			listed = append(listed, n)
		}
	}
	if len(healthy) <= maxGatewayRows {
		return s.Nodes, nil
	}
	return listed, healthy
}

// summarizeGateways counts gateways by their version, which matters during an upgrade.
func summarizeGateways(gateways []adminapi.Node) string {
	counts := map[string]int{}
	for _, g := range gateways {
		counts[g.Figures.Version]++
	}
	var parts []string
	for _, version := range slices.Sorted(maps.Keys(counts)) {
		parts = append(parts, fmt.Sprintf("%d with version %s", counts[version], version))
	}
	return "Gateways that are up, and not in the table: " + strings.Join(parts, ", ") + ". --json lists them."
}

func nodeRow(n *adminapi.Node) []string {
	state := "up"
	switch {
	case !n.Alive:
		state = "DOWN"
	case n.Draining:
		state = "draining"
	case !n.Serves && n.Role != "gateway":
		state = "NO LEASE"
	}
	row := []string{n.Name, n.Role, state, strconv.FormatInt(n.Slots, 10)}
	f := n.Figures
	if f == nil {
		return append(row, "", "", "", "", "")
	}
	memory := ""
	if f.MemoryLimit > 0 {
		memory = fmt.Sprintf("%d%%", f.MemoryBytes*100/f.MemoryLimit)
	}
	return append(row, strconv.FormatInt(f.Keys, 10), memory, f.Disk, formatReset(f.UptimeSeconds*1000), f.Version)
}

const healthHelp = `It asks the admin HTTP server, and exits with 0 if the server is healthy and
with 1 otherwise. It reads --admin-addr and the TLS settings as the server
does: from flags, the environment and --config. It needs no password, and does
not verify the server's certificate. Its own flags have variables too, such as
RLSERVER_CERT.

Examples:
  rlserver health
  rlserver health --ready --config rlserver.conf
`

func health(c *call) action {
	h := config.NewHealth(c.flags, c.settings)
	return func(ctx context.Context) error { return checkHealth(ctx, c, h) }
}

func checkHealth(ctx context.Context, c *call, h *config.Health) error {
	if err := h.Load(c.LookupEnv); err != nil {
		return err
	}
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, h.URL, http.NoBody)
	if err != nil {
		return err
	}
	req.Host = "localhost" // the server accepts this name without --admin-host
	// Only a running server asks for a certificate. Its refusal can arrive as an alert or as a closed connection.
	var asked atomic.Bool
	if h.CertOptional && h.TLS != nil {
		h.TLS.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) {
			asked.Store(true)
			if len(h.TLS.Certificates) == 0 {
				return &tls.Certificate{}, nil
			}
			return &h.TLS.Certificates[0], nil
		}
	}
	client := http.Client{
		Timeout:       h.Timeout,
		Transport:     &http.Transport{TLSClientConfig: h.TLS, DisableKeepAlives: true},
		CheckRedirect: followNoRedirect,
	}
	response, err := client.Do(req)
	if err != nil && asked.Load() && !os.IsTimeout(err) && ctx.Err() == nil {
		fmt.Fprintf(c.Stdout, "the server runs, but refuses the client certificate: %v\n", err)
		return nil
	}
	if err != nil {
		return err
	}
	defer response.Body.Close() //nolint:errcheck // it was only read
	const maxText = 1000        // bytes to quote
	body, err := io.ReadAll(io.LimitReader(response.Body, maxText))
	if err != nil {
		return fmt.Errorf("%s: %w", h.URL, err)
	}
	if text := strings.TrimSpace(string(body)); response.StatusCode != http.StatusOK || text != "ok" {
		return fmt.Errorf("%s answers %d: %s", h.URL, response.StatusCode, input.Visible(text))
	}
	fmt.Fprintln(c.Stdout, "ok")
	return nil
}
