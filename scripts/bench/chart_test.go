package main

import (
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

const someResults = `The run.
1,000 existing keys.

| pipeline 1 | CPU s per million | × INCR |
|---|---:|---:|
| Redis <INCR> | 5.00 | - |
| rlserver RL.ALLOW | 20.0 (mean 22.0) | 4.00 |

| between its turns | % of a core |
|---|---:|
| rlserver RL.ALLOW | 1.0 |
`

func readFile(t *testing.T, name string) string {
	t.Helper()
	text, err := os.ReadFile(name)
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

// regionOf returns what the page in the repository shows of a suite.
func regionOf(t *testing.T, suite string) string {
	t.Helper()
	p := new(options).page("../..", suite)
	text, err := p.read()
	if err != nil {
		t.Fatal(err)
	}
	_, text, _ = strings.Cut(text, p.begin())
	text, _, _ = strings.Cut(text, p.end())
	return strings.TrimSpace(text) + "\n"
}

func TestChartAgreesWithThePage(t *testing.T) {
	want, err := drawChart(regionOf(t, chartSuite))
	if err != nil {
		t.Fatal(err)
	}
	if readFile(t, "../../"+chartFile) != want {
		t.Errorf("%s differs from the page: run make bench ARGS=%s, or save this:\n%s", chartFile, chartSuite, want)
	}
}

func TestChartNeedsFigures(t *testing.T) {
	for _, region := range []string{"", someResults, strings.Replace(someResults, "5.00", none, 1)} {
		if _, err := drawChart(region); err == nil {
			t.Errorf("no error for %q", region)
		}
	}
}

func TestPublishingDrawsTheChart(t *testing.T) {
	b := bench{root: t.TempDir(), progress: io.Discard}
	p := b.page(b.root, chartSuite)
	if err := os.MkdirAll(filepath.Dir(p.file), 0o700); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(p.file, []byte(p.begin()+p.end()), 0o600); err != nil {
		t.Fatal(err)
	}
	var out strings.Builder
	if err := b.publish(chartSuite, someResults, &out); err != nil {
		t.Fatal(err)
	}
	if out.String() != someResults {
		t.Errorf("standard output lacks the full results:\n%s", &out)
	}
	if got := readFile(t, p.file); !strings.Contains(got, "| Redis <INCR> | 5.00 |\n") || strings.Contains(got, "turns") {
		t.Errorf("the page has:\n%s", got)
	}
	chart := readFile(t, filepath.Join(b.root, chartFile))
	for _, want := range []string{
		`width="105.0" height="16" fill="` + peerColor, // a quarter of the other bar, so the axis begins at zero
		`width="420.0" height="16" fill="` + ourColor,
		"on 1,000 existing keys<", ">Redis &lt;INCR&gt;<", ">20.0 (mean 22.0)<",
	} {
		if !strings.Contains(chart, want) {
			t.Errorf("%s is missing in:\n%s", want, chart)
		}
	}
}
