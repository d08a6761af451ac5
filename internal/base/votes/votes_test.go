package votes

import (
	"strings"
	"testing"
)

// parse returns nodes named a, b, c and so on, in the order of their registration. Each word
// describes one node: v votes, l leads, s is stopping, b is behind or silent, d is down, x is lost,
// and r is draining. A capital letter is the zone.
func parse(text string) (nodes []Node) {
	for i, word := range strings.Fields(text) {
		has := func(letters string) bool { return strings.ContainsAny(word, letters) }
		n := Node{
			ID: "abcdefg"[i : i+1], Votes: has("vl"), Leads: has("l"), Current: !has("bdx"),
			Stopping: has("s"), Draining: has("r"), Lost: has("x"), Zone: strings.Trim(word, "vlsbdxr-"),
		}
		if !has("dx") {
			n.Epoch = uint64(i + 1)
		}
		nodes = append(nodes, n)
	}
	return nodes
}

func TestNext(t *testing.T) {
	for _, row := range []struct {
		name, nodes string
		want        int
		replacing   bool
		action      Action
		id          string
	}{
		{"all is well", "l v v - -", 3, false, None, ""},
		{"too few voters", "l v - -", 3, false, Promote, "c"},
		{"a draining node is the last choice", "l v r -", 3, false, Promote, "d"},
		{"a voter stops", "l v vs b -", 3, false, Promote, "e"},
		{"its replacement votes", "l v vs v -", 3, true, Demote, "c"},
		{"no healthy non-voter", "l vs vx s b d", 3, false, None, ""},
		{"the leader stops", "ls v v v", 3, true, Transfer, "d"},
		{"the leader stops last", "ls vs v v -", 3, true, Demote, "b"},
		{"the only voter stops", "ls -", 1, false, Promote, "b"},
		{"the only voter has a replacement", "ls v", 1, true, Transfer, "b"},
		{"all stop", "ls vs vs s s", 3, false, None, ""},
		{"all have restarted during a move", "l v v v -", 3, true, Demote, "d"},
		{"the replacement has died", "l v vs vd", 3, true, Demote, "d"},
		{"the rest would have no majority", "l vb vs vb", 3, true, None, ""},
		{"a voter may be restarting", "l v vd -", 3, false, None, ""},
		{"a voter is lost", "l v vx -", 3, false, Demote, "c"},
		{"a voter is down and another stops", "l vs vd -", 3, false, Demote, "c"},
		{"a silent voter may still have a lease", "l v vb -", 3, false, None, ""},
		{"a zone has two votes", "lA vA vB B C", 3, false, Promote, "e"},
		{"the crowded zone gives one up", "lA vA vB B vC", 3, true, Demote, "b"},
		{"two zones cannot do better", "lA vA vB B A", 3, false, None, ""},
		{"a zone is not known yet", "lA vA v C", 3, false, None, ""},
		{"a vote stays in its zone", "lA vB vsC A C", 3, false, Promote, "e"},
		{"extra voters stay", "l v v v v -", 3, false, None, ""},
		{"an extra vote moves too", "l v v v vx -", 3, false, Promote, "f"},
		{"an extra vote without a non-voter", "l v v v vs", 3, false, None, ""},
	} {
		if action, n := Next(parse(row.nodes), row.want, row.replacing); action != row.action || n.ID != row.id {
			t.Errorf("%s: action %d for %q, want %d for %q", row.name, action, n.ID, row.action, row.id)
		}
	}
}
