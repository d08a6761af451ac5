package upgrade_test

import (
	"cmp"
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"
)

// step is a request and its reply, in the forms that testdata/README.md describes.
type step struct{ request, reply string }

// script says what a cluster has stored, as requests and the replies that they must get.
type script struct {
	time  time.Time // when the release ended
	nodes []step    // each node's name and flags, with the reply "down" if a change starts it

	first   []step // hold only for ten seconds
	always  []step
	before  []step // hold until the changes
	changes []step
	after   []step // hold after the changes
	last    []step // are changes, after which nothing else holds
}

type section struct {
	name  string
	steps *[]step
}

func (s *script) sections() []section {
	return []section{
		{"[nodes]", &s.nodes},
		{"[first]", &s.first},
		{"[always]", &s.always},
		{"[before]", &s.before},
		{"[changes]", &s.changes},
		{"[after]", &s.after},
		{"[last]", &s.last},
	}
}

const indent = "    "

func (s *script) String() string {
	var text strings.Builder
	fmt.Fprintln(&text, s.time.UTC().Format(time.RFC3339Nano))
	for _, section := range s.sections() {
		if len(*section.steps) > 0 {
			fmt.Fprintf(&text, "\n%s\n", section.name)
		}
		for _, step := range *section.steps {
			fmt.Fprintln(&text, step.request)
			for line := range strings.Lines(step.reply) {
				fmt.Fprintln(&text, indent+strings.TrimSuffix(line, "\n"))
			}
		}
	}
	return text.String()
}

func readScript(t *testing.T, path string) *script {
	t.Helper()
	text, err := os.ReadFile(path)
	must(t, err)
	lines := strings.Split(string(text), "\n")
	s := new(script)
	s.time, err = time.Parse(time.RFC3339Nano, lines[0])
	must(t, err)
	var steps *[]step
	for _, line := range lines[1:] {
		begins := slices.IndexFunc(s.sections(), func(s section) bool { return s.name == line })
		reply, isReply := strings.CutPrefix(line, indent)
		switch {
		case begins >= 0:
			steps = s.sections()[begins].steps
		case isReply:
			last := &(*steps)[len(*steps)-1]
			last.reply = strings.TrimPrefix(last.reply+"\n"+reply, "\n")
		case line != "":
			*steps = append(*steps, step{request: line})
		}
	}
	return s
}

const (
	more       = "..." // ends a reply that may have further fields
	anyVersion = "version=*"
)

var (
	wordPattern    = regexp.MustCompile(`(?:"(?:[^"\\]|\\.)*"|\S)+`)
	versionPattern = regexp.MustCompile(`\bversion=\d+`)
)

// split splits a text at the spaces outside of quotes.
func split(text string) []string { return wordPattern.FindAllString(text, -1) }

// having returns a reply that has these fields, and may have others.
func having(format string, args ...any) string { return fmt.Sprintf(format, args...) + " " + more }

// field returns the value of a field of a reply, or "" if there is none.
func field(reply, name string) string {
	for _, word := range split(reply) {
		if value, found := strings.CutPrefix(word, name+"="); found {
			return value
		}
	}
	return ""
}

// accepts reports whether got is the step's reply.
func (s step) accepts(got string) bool {
	if strings.Contains(s.reply, anyVersion) {
		got = versionPattern.ReplaceAllString(got, anyVersion)
	}
	wanted, partial := strings.CutSuffix(s.reply, more)
	if got == s.reply || !partial {
		return got == s.reply
	}
	return !slices.ContainsFunc(strings.Fields(wanted), func(word string) bool {
		return !strings.Contains(" "+got+" ", " "+word+" ")
	})
}

// withAnyVersion returns the steps for policies and records that are stored anew, and so have other versions.
func withAnyVersion(steps []step) (changed []step) {
	for _, s := range steps {
		changed = append(changed, step{s.request, versionPattern.ReplaceAllString(s.reply, anyVersion)})
	}
	return changed
}

// difference describes the first line in which two replies differ.
func difference(got, want string) string {
	gotLines, wantLines := strings.Split(got+"\n", "\n"), strings.Split(want+"\n", "\n")
	i := 0
	for i < min(len(gotLines), len(wantLines))-1 && gotLines[i] == wantLines[i] {
		i++
	}
	return fmt.Sprintf("got  %s\nwant %s", cmp.Or(gotLines[i], "no more lines"), cmp.Or(wantLines[i], "no more lines"))
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
