package admin

import (
	"cmp"
	"fmt"
	"iter"
	"slices"
	"strings"

	"github.com/rlserver/rlserver/ops/adminapi"
	"github.com/rlserver/rlserver/report/display"
)

// overview is the first view of the status page: what is happening, who is denied, is it healthy, and what has
// changed last.
type overview struct {
	Tiles         []tile
	Chart         chart
	Marks         []mark
	DeniedPercent string
	Unknown       string // the nodes whose history is not in the chart
	Denied        []keyRow
	Latest        *adminapi.Change // may be nil
}

// tile sums up one topic of the findings.
type tile struct {
	Topic, Value, About string
	State               string // good, bad, or unknown if the figures of a node are missing
}

func newOverview(status *adminapi.Status, denied iter.Seq[adminapi.TopRow]) *overview {
	o := &overview{DeniedPercent: "0", Denied: keyRows(denied, func(r adminapi.TopRow) bool { return !r.Shadow })}
	if r := status.Rates; r.Denied > 0 {
		o.DeniedPercent = display.Percent(r.Denied / (r.Allowed + r.Denied))
	}
	var unknown []string
	for _, n := range status.Nodes {
		if n.Figures == nil {
			unknown = append(unknown, n.Name)
		}
	}
	o.Unknown = strings.Join(unknown, ", ")
	o.Tiles = slices.Concat(clusterTiles(status), resourceTiles(status.Nodes))
	someDown := slices.ContainsFunc(status.Nodes, func(n adminapi.Node) bool { return !n.Alive })
	for i := range o.Tiles {
		t := &o.Tiles[i]
		switch {
		case slices.ContainsFunc(status.Findings, func(f adminapi.Finding) bool { return f.Topic == t.Topic && !f.Note }):
			t.State = "bad"
		case t.Topic == adminapi.TopicMembers && someDown && status.NeedsAttention:
			t.State = "bad"
		case len(unknown) > 0 && t.Topic != adminapi.TopicLeader && t.Topic != adminapi.TopicMembers:
			t.State, t.About = "unknown", fmt.Sprintf("unknown on %d of %d nodes", len(unknown), len(status.Nodes))
		default:
			t.State = "good"
		}
	}
	return o
}

func clusterTiles(status *adminapi.Status) []tile {
	var members, alive, voters, serving int
	for _, n := range status.Nodes {
		if n.Role == adminapi.RoleGateway {
			continue
		}
		members++
		alive += oneIf(n.Alive)
		voters += oneIf(n.Votes)
		serving += oneIf(n.Serves && n.Slots > 0)
	}
	leader := tile{Topic: adminapi.TopicLeader, Value: cmp.Or(status.Leader, "none"), About: display.Plural(voters, "voter")}
	fallbacks := tile{Topic: adminapi.TopicFallbacks, Value: "none", About: "last 10 seconds"}
	switch {
	case serving == 0 && status.Mode != "standalone" && status.Cluster != "":
		fallbacks.Value, fallbacks.About = "all", "no owner can serve"
	case status.Rates.Fallbacks > 0:
		fallbacks.Value = display.Rate(status.Rates.Fallbacks) + "/s"
	case slices.ContainsFunc(status.Findings, func(f adminapi.Finding) bool { return f.Topic == fallbacks.Topic }):
		fallbacks.Value, fallbacks.About = "some", "not all slots are served"
	}
	up := tile{
		Topic: adminapi.TopicMembers, Value: fmt.Sprintf("%d of %d up", alive, members),
		About: display.Plural(len(status.Nodes)-members, "gateway"),
	}
	if status.Home != "" {
		up.About = "home " + status.Home + ", " + up.About
	}
	return []tile{up, fallbacks, leader}
}

func resourceTiles(nodes []adminapi.Node) []tile {
	disk := tile{Topic: adminapi.TopicDisk, Value: "ok", About: "buckets are saved"}
	memory := tile{Topic: adminapi.TopicMemory, Value: "–"}
	disks, fullest := map[string]int{}, -1.0
	for _, n := range nodes {
		if n.Figures == nil {
			continue
		}
		disks[n.Figures.Disk]++
		if fraction := display.Fraction(n.Figures.MemoryBytes, n.Figures.MemoryLimit); fraction > fullest {
			fullest = fraction
			memory.Value, memory.About = display.Percent(fraction)+" %", "on the fullest node"
		}
	}
	if failing, slow := disks[adminapi.DiskFailing], disks[adminapi.DiskSlow]; failing > 0 {
		disk.Value, disk.About = "full or failing", "on "+display.Plural(failing, "node")
	} else if slow > 0 {
		disk.Value, disk.About = "slow", "on "+display.Plural(slow, "node")
	}
	return []tile{disk, memory}
}

func oneIf(b bool) int {
	if b {
		return 1
	}
	return 0
}

// keyRow is a row in a list of the most denied or most requested buckets and keys.
type keyRow struct {
	adminapi.TopRow

	Link  string
	Width int64 // bar width in percent of the highest count, 1 to 100
}

// keyRows returns the first topShown rows that pass keep.
func keyRows(all iter.Seq[adminapi.TopRow], keep func(adminapi.TopRow) bool) (rows []keyRow) {
	highest := int64(1)
	for row := range all {
		if !keep(row) {
			continue
		}
		highest = max(highest, row.Count)
		if rows = append(rows, keyRow{row, "/?" + row.Query, max(row.Count*100/highest, 1)}); len(rows) == topShown {
			break
		}
	}
	return rows
}
