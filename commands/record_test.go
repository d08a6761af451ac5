package commands_test

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"github.com/rlserver/rlserver/commands"
	"github.com/rlserver/rlserver/resp"
	"github.com/rlserver/rlserver/tests/memcluster"
)

func (w *testNode) show(t *testing.T, line string) string {
	t.Helper()
	out, _ := w.send([]byte(line + "\r\n"))
	return memcluster.Show(t, out)
}

// The pages hold each record that the user reaches once, in order, and no cursor names another.
func TestRecordPagesFollowKeyPatterns(t *testing.T) {
	w := newTestNode(t)
	rapid.Check(t, func(rt *rapid.T) {
		*w.policies = memcluster.Policies{}
		w.runDirective(t, []string{"open"})
		names := rapid.SliceOfDistinct(rapid.StringMatching(`[xyz]{1,3}`), rapid.ID).Draw(rt, "names")
		for _, name := range names {
			w.show(t, "RL.CLIENT.SET "+name)
		}
		patterns := rapid.SliceOf(rapid.StringMatching(`~([xyz*?]|\[xz\]|\\y){1,3}`)).Draw(rt, "patterns")
		w.runDirective(t, append(strings.Fields("acl user default on nopass +@clients"), patterns...))
		want := slices.DeleteFunc(names, func(name string) bool { return !w.users.Initial().Reaches([]byte(name)) })
		slices.Sort(want)

		count := rapid.IntRange(1, 4).Draw(rt, "count")
		var got []string
		for cursor := "0"; ; {
			quoted := strings.Split(w.show(t, fmt.Sprintf("RL.CLIENT.LIST CURSOR %s COUNT %d", cursor, count)), `"`)
			for i := 5; i < len(quoted); i += 6 { // each map has three strings, and its second is the name
				got = append(got, quoted[i])
			}
			if cursor = quoted[1]; cursor == "0" {
				break
			}
			if !slices.Contains(want, cursor[1:]) || len(got) > len(want) {
				rt.Fatalf("the cursor is %q after %q, want only %q", cursor, got, want)
			}
		}
		if !slices.Equal(got, want) {
			rt.Fatalf("listed %q, want %q", got, want)
		}
	})
}

func TestRecordCommandsWaitLikePolicyCommands(t *testing.T) {
	for line, writes := range map[string]bool{
		"RL.CLIENT.SET c": true, "RL.CLIENT.DEL c": true, "RL.GRANT c 1 POLICY p": true,
		"RL.CLIENT.GET c": false, "RL.CLIENT.LIST": false,
	} {
		w := newTestNode(t)
		cfg := w.config()
		starting := errors.New("no leader is known")
		cfg.Starting = func() error { return starting }
		w.serve(t, cfg)
		if got := w.show(t, line); !strings.HasPrefix(got, "(error) LOADING") {
			t.Errorf("%s while starting: %s", line, got)
		}
		starting = nil
		w.show(t, "CLIENT PAUSE 1000 WRITE")
		w.session.Received(copy(w.session.Buffer(), line+"\r\n"))
		if waits := w.session.Process(w.now) == resp.StatusWait; waits != writes {
			t.Errorf("%s waits for the end of the pause: %v", line, waits)
		}
	}
}

// A node in redirect mode answers for a client of another node, and passes no key on.
func TestRecordsAreNotRedirectedAndKeysNotForwarded(t *testing.T) {
	pair, _ := newPairWithMap(t, func(uint16) string { return "192.0.2.9:7380" })
	pair.BeforeExecute = func(request []byte) []byte {
		if strings.Contains(string(request), "canary") {
			t.Errorf("forwarded %q", request)
		}
		return request
	}
	client := memcluster.KeyOn(1, "client")
	pair.Nodes[0].MustSend("RL.POLICY.SET p LIMIT 5 WINDOW 12h ALGO fixed-window", "RL.CLIENT.SET "+client+" APIKEY canary")
	pair.Expect(0, "RL.GRANT "+client+" 2 POLICY p", "[0 ")
	pair.Expect(0, "RL.CLIENT.GET "+client, `["name" `)
	for _, step := range []struct{ command, want string }{
		{"RL.CHECK visitor COST 3", "[1 7 4 "},
		{"RL.EXPLAIN visitor", `[["scope" `},
		{"RL.USAGE visitor", `[["policy" "p" "limit" 7 "used" 3 `},
		{"RL.REFUND visitor 1 POLICY p", "[1 5]"},
		{"RL.INSPECT visitor POLICY p", `["policy" "p" "version" 1 "key" "` + client},
		{"RL.RESET visitor POLICY p", "1"},
		{"RL.RESET visitor POLICY *", "0"},
	} {
		before := pair.Forwarded.Load()
		pair.Expect(0, step.command+" APIKEY canary", step.want)
		if pair.Forwarded.Load() == before {
			t.Errorf("%s was not forwarded", step.command)
		}
	}
	pair.Expect(0, "RL.CLIENT.DEL "+client, "1")
}

// FuzzAPIKeyStaysSecret puts a key among arbitrary words, which 0xff separates.
func FuzzAPIKeyStaysSecret(f *testing.F) {
	const secret = "canary-key"
	for _, c := range commands.Table() {
		if strings.HasPrefix(c.Name, "rl.") {
			f.Add(c.Name, "")
			f.Add(c.Name+"\xffc", "PEEK")
			f.Add(c.Name+"\xffc\xffTIER", "")
			f.Add(c.Name+"\xffc\xff1\xffPOLICY", "")
		}
	}
	f.Add("nosuch", "")
	w := newTestNode(f)
	f.Fuzz(func(t *testing.T, before, after string) {
		words := strings.Split(before, "\xff")
		if !takesClient(words[0]) || strings.Contains(before+after, secret) {
			return
		}
		words = append(words, "APIKEY", secret)
		if after != "" {
			words = append(words, strings.Split(after, "\xff")...)
		}
		var args [][]byte
		for _, word := range words {
			args = append(args, []byte(word))
		}
		*w.policies = memcluster.Policies{}
		w.session = w.connect(1)
		w.show(t, "CONFIG SET slowlog-log-slower-than 0")
		reply, _ := w.send(resp.AppendCommand(nil, args))
		w.session = w.connect(2)
		if shown := string(reply) + w.show(t, "SLOWLOG GET 1\r\nRL.CLIENT.LIST"); strings.Contains(shown, secret) {
			t.Fatalf("%q shows the key: %s", words, shown)
		}
	})
}

func TestSlowlogShowsNoQuery(t *testing.T) {
	w := newTestNode(t)
	w.show(t, "CONFIG SET slowlog-log-slower-than 0")
	shown := w.show(t, "RL.EXPLAIN c URI /a?q=canary\r\nRL.EXPLAIN c URI a?q=canary\r\nSLOWLOG GET")
	if strings.Contains(shown, "canary") || !strings.Contains(shown, `"URI" "/a"`) {
		t.Error(shown)
	}
}

// takesClient reports whether name is a command whose first argument is a client, or an unknown command.
func takesClient(name string) bool {
	name = strings.ToLower(name)
	for _, c := range commands.Table() {
		if c.Name == name || slices.Contains(c.Aliases, name) {
			return c.Keys.First > 0 && (c.Group == commands.GroupDecision || c.Group == "records")
		}
	}
	return true
}
