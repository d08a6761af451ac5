package cli

import (
	"fmt"
	"strings"
	"testing"

	"github.com/rlserver/rlserver/ops/adminapi"
)

func TestWhyUnsettled(t *testing.T) {
	for _, c := range []struct {
		want   string
		change func(*adminapi.Status)
	}{
		{"<nil>", func(s *adminapi.Status) { s.NeedsAttention = true }},
		{"<nil>", func(s *adminapi.Status) { s.SlotsToMove, s.Rebalance = 5, "off" }},
		{"5 slots", func(s *adminapi.Status) { s.SlotsToMove = 5 }},
		{"no leader", func(s *adminapi.Status) { s.Leader = "" }},
		{"mode gateway", func(s *adminapi.Status) { s.Mode = "gateway" }},
		{"n1 is not a member", func(s *adminapi.Status) { s.Nodes[0].Role = adminapi.RoleGateway }},
		{"n1 is down", func(s *adminapi.Status) { s.Nodes[0].Alive = false }},
		{"n1 is down", func(s *adminapi.Status) { s.Nodes[0].Figures = nil }},
		{"n1 is slow", func(s *adminapi.Status) { s.Nodes[0].Unfit = "is slow" }},
		{"n1 has no lease", func(s *adminapi.Status) { s.Nodes[0].Serves = false }},
	} {
		s := adminapi.Status{Mode: "cluster", Leader: "n1", Rebalance: "on", Nodes: []adminapi.Node{
			{Name: "n1", Alive: true, Serves: true, Slots: 9, Figures: &adminapi.Figures{}},
			{Name: "web", Role: adminapi.RoleGateway},
		}}
		c.change(&s)
		if got := fmt.Sprint(whyUnsettled(&s, []string{"n1"})); !strings.Contains(got, c.want) {
			t.Errorf("got %s, want %s", got, c.want)
		}
	}
}
