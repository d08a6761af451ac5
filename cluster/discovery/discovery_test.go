package discovery

import (
	"strings"
	"testing"
)

func TestAnnounced(t *testing.T) {
	for _, tc := range []struct {
		listeners Addrs
		announce  string
		want      Addrs
	}{
		{Addrs{"10.0.0.1:1", ""}, "", Addrs{"10.0.0.1:1", ""}},
		{Addrs{"127.0.0.1:1", "10.0.0.1:2"}, "", Addrs{"127.0.0.1:1", "10.0.0.1:2"}},
		{Addrs{"10.0.0.1:1", "[::]:2"}, "", Addrs{"10.0.0.1:1", "10.0.0.1:2"}},
		{Addrs{"[::]:1", ""}, "a:9", Addrs{"a:9", ""}},
		{Addrs{"", "[::]:2"}, "a:9", Addrs{"", "a:9"}},
		{Addrs{"[::]:1", "[::]:2"}, "a:1", Addrs{"a:1", "a:2"}},
		{Addrs{"[::]:1", "[::]:2"}, "a:2", Addrs{"a:1", "a:2"}},
		{Addrs{"10.0.0.1:1", "10.0.0.1:2"}, "a:1", Addrs{"a:1", "a:2"}},
		{Addrs{"127.0.0.1:1", "10.0.0.1:2"}, "a:2", Addrs{"127.0.0.1:1", "a:2"}},
		{Addrs{"0.0.0.0:1", "0.0.0.0:2"}, "[fd00::1]:9", Addrs{"[fd00::1]:9", "[fd00::1]:2"}},
		{Addrs{}, "a:9", Addrs{}},
	} {
		if got := tc.listeners.Announced(tc.announce); got != tc.want {
			t.Errorf("%v with %q: got %v, want %v", tc.listeners, tc.announce, got, tc.want)
		}
	}
}

// voters returns the members a, b, c and so on. Each letter of states says that one is heard, heard but unfit, silent,
// or gone.
func voters(states string) (all []Member) {
	for i, state := range states {
		id := string(rune('a' + i))
		all = append(all, Member{
			Contact: Contact{Addrs: Addrs{Plain: id + ":1"}, Welcomes: state != 'u'},
			ID:      id, Votes: true, Heard: state == 'h' || state == 'u', Gone: state == 'g',
		})
	}
	return all
}

// Node b observes each state once. The changes read as "those who left > the first choice".
func TestChanges(t *testing.T) {
	for name, tc := range map[string]struct{ states, changes, master string }{
		"a peer falls silent":            {"hhh shh shh shh", "a>b", "b"},
		"a peer is silent for a moment":  {"hhh shh shh hhh shh", "", "b"},
		"a peer becomes unfit":           {"hhh hhu hhu hhu", "c>a", "b"},
		"a peer returns":                 {"shh hhh hhh hhh", "", "b"},
		"cut off, one peer after other":  {"hhh shh shs shs", "b>a", "a"},
		"back, one peer after the other": {"shs shh hhh hhh", "", "b"},
		"the guess was wrong":            {"shs shh shh shh", "a>b", "b"},
		"the others are gone":            {"hhh ghg ghg ghg", "ac>b", "b"},
		"one is gone, the other silent":  {"ghh ghs ghs ghs", "c>b", "b"},
		"cut off from four":              {"ghhhh ghsss ghsss ghsss", "b>c", "c"},
	} {
		var changes []string
		d := New(Config{
			Self: "b", Addrs: Addrs{Plain: "b:1"}, Ready: func() bool { return true }, Decides: func() bool { return true },
			Changed: func(c Change) {
				var left strings.Builder
				for _, m := range c.Left {
					left.WriteString(m.ID)
				}
				changes = append(changes, left.String()+">"+c.Choices[0].ID)
			},
		})
		for states := range strings.FieldsSeq(tc.states) {
			d.Observe(voters(states))
		}
		if got, master := strings.Join(changes, " "), d.Ask(false).Master.ID; got != tc.changes || master != tc.master {
			t.Errorf("%s: got the changes %q and the master %s, want %q and %s", name, got, master, tc.changes, tc.master)
		}
	}
}
