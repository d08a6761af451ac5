package main

import (
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/rlserver/rlserver/cmd/rlserver/cli"
	"github.com/rlserver/rlserver/commands"
	"github.com/rlserver/rlserver/internal/testing/servertest"
)

func TestWideNamesEverything(t *testing.T) {
	var steps []string
	for _, j := range wideJobs() {
		steps = append(steps, j.steps()...)
	}
	need := func(pattern string) {
		t.Helper()
		if !slices.ContainsFunc(steps, regexp.MustCompile("^"+pattern+`($|[ ?])`).MatchString) {
			t.Errorf("wide.txt has no step that matches %s", pattern)
		}
	}
	for _, c := range commands.Table() {
		need("(?i)" + regexp.QuoteMeta(c.Name))
	}
	for port, file := range map[string]string{"admin": "admin", "api": "proxy/httpapi"} {
		text, err := os.ReadFile("../../" + file + "/openapi.yaml")
		routes := regexp.MustCompile(`(?m)^  (/\S*):$|^    (get|put|post|patch|delete):$`).FindAllStringSubmatch(string(text), -1)
		if len(routes) == 0 {
			t.Fatalf("%s has no routes: %v", file, err)
		}
		var path string
		for _, match := range routes {
			if match[1] != "" {
				path = regexp.MustCompile(`\{\w+\}`).ReplaceAllString(match[1], `[^/ ]+`)
			} else {
				need(port + " " + strings.ToUpper(match[2]) + " " + path)
			}
		}
	}
	for _, name := range subcommands(t) {
		need("rlserver " + name)
	}
}

// subcommands returns the names that the Tab key offers after words, with the members of a group in its place.
func subcommands(t *testing.T, words ...string) (names []string) {
	t.Helper()
	var out strings.Builder
	process := cli.Process{Stdout: &out, Stderr: t.Output(), LookupEnv: os.LookupEnv}
	cli.Run(t.Context(), slices.Concat([]string{"__completeNoDesc"}, words, []string{""}), process)
	for name := range strings.FieldsSeq(out.String()) {
		switch {
		case name[0] == ':':
		case len(words) == 0 && slices.Contains([]string{"policies", "envoy", "clients", "cluster"}, name):
			names = append(names, subcommands(t, name)...)
		default:
			names = append(names, strings.Join(append(slices.Clone(words), name), " "))
		}
	}
	if len(names) == 0 {
		t.Fatalf("found no subcommand of %q", words)
	}
	return names
}

func TestWideListsTheWorstFirst(t *testing.T) {
	timed := func(unit, text string, micros float64) *target {
		r := row{software: rlserver, label: text, job: job{unit: unit, text: text}}
		return &target{row: r, samples: []sample{{requests: 1e6, cpu: micros}}}
	}
	small := []*target{timed("", plainJob, 2), timed("", "INFO", 4), timed("clients", "rlserver usage x", 1000)}
	large := []*target{timed("", plainJob, 2), timed("", "INFO", 40), timed("clients", "rlserver usage x", 10_000)}
	_, tables := splitResults("run\n" + wideTables(small, large, input{clients: 1000}))
	var got []string
	for _, lines := range tables {
		for _, line := range lines[1:] {
			got = append(got, strings.Join(line, "; "))
		}
	}
	want := []string{
		"INFO; 4.00; 40.0; 10.0; 20.0",
		plainJob + "; 2.00; 2.00; 1.00; 1.00",
		"rlserver usage x; 1,000; 10,000; 10.0; clients; 5.00",
	}
	if !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestEveryWideJobSucceeds(t *testing.T) {
	servertest.BeforeRelease(t)
	var out, progress strings.Builder
	if err := run(t.Context(), []string{"wide", "--quick"}, &out, &progress); err != nil {
		t.Fatal(err)
	}
	for _, r := range wideRows() {
		if !strings.Contains(out.String(), "| "+r.label+" |") {
			t.Errorf("the list lacks %s", r.label)
		}
	}
}
