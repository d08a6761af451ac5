package main

import (
	"fmt"
	"io"
	"os"
	"strings"
)

// page is a Markdown file with a marked region for benchmark results. If file is "-", only the
// results are written, to standard output.
type page struct {
	file string
	name string // region name, used in the begin and end markers
}

// begin and end return the region's markers. The program changes only the text between them.
func (p page) begin() string { return "<!-- " + p.name + ":begin -->" }
func (p page) end() string   { return "<!-- " + p.name + ":end -->" }

// read returns the file's text. It fails if the region markers are missing or malformed.
func (p page) read() (string, error) {
	if p.file == "-" {
		return "", nil
	}
	text, err := os.ReadFile(p.file)
	if err != nil {
		return "", err
	}
	if _, err := p.replace(string(text), ""); err != nil {
		return "", fmt.Errorf("%s: %w", p.file, err)
	}
	return string(text), nil
}

// write replaces the text between the file's markers with region, or prints region if the file is
// "-". It rereads the file to keep edits that were made during the run.
func (p page) write(region string, stdout io.Writer) error {
	if p.file == "-" {
		_, err := io.WriteString(stdout, region)
		return err
	}
	text, err := p.read()
	if err != nil {
		return err
	}
	if text, err = p.replace(text, region); err != nil {
		return err
	}
	return os.WriteFile(p.file, []byte(text), 0o644)
}

// replace returns text with region in place of everything between the two markers.
func (p page) replace(text, region string) (string, error) {
	if strings.Count(text, p.begin()) != 1 || strings.Count(text, p.end()) != 1 {
		return "", fmt.Errorf("want the lines %q and %q once each", p.begin(), p.end())
	}
	before, rest, _ := strings.Cut(text, p.begin())
	_, after, found := strings.Cut(rest, p.end())
	if !found {
		return "", fmt.Errorf("want %q before %q", p.begin(), p.end())
	}
	return before + p.begin() + "\n\n" + strings.TrimSpace(region) + "\n\n" + p.end() + after, nil
}
