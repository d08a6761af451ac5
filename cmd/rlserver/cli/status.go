package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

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
	if s.SlotsToMove > 0 && s.Rebalance == string(activity.RebalanceOn) {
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
