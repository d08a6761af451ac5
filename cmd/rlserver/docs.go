package main

import (
	_ "embed"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"

	"github.com/rlserver/rlserver/admin"
	"github.com/rlserver/rlserver/commands"
	"github.com/rlserver/rlserver/internal/cli"
	"github.com/rlserver/rlserver/internal/config"
)

// writeDocs runs `rlserver docs DIR`, which generates the reference pages. Tests fail if the pages
// in docs/reference are stale. With --man in place of DIR, it prints the man page for the packages.
func writeDocs(args []string, stdout io.Writer) error {
	if len(args) != 1 {
		return errors.New("usage: rlserver docs DIR")
	}
	if args[0] == "--man" {
		_, err := io.WriteString(stdout, cli.ManPage(fullVersion()))
		return err
	}
	return errors.Join(
		writePage(filepath.Join(args[0], "commands.md"), commands.Markdown),
		writePage(filepath.Join(args[0], "configuration.md"), configurationPage),
		writePage(filepath.Join(args[0], "metrics.md"), admin.MetricsPage),
	)
}

func writePage(name string, write func(io.Writer) error) error {
	var page strings.Builder
	if err := write(&page); err != nil {
		return err
	}
	return os.WriteFile(name, []byte(page.String()), 0o644)
}

// configurationIntro is the text of docs/reference/configuration.md before the lists of flags.
//
//go:embed configuration.md.tmpl
var configurationIntro string

// configurationPage writes docs/reference/configuration.md, with the same groups of flags as --help.
func configurationPage(w io.Writer) error {
	var page strings.Builder
	page.WriteString(configurationIntro)
	for _, group := range config.FlagGroups() {
		fmt.Fprintf(&page, "\n### %s\n\n", group.Title)
		for _, f := range group.Flags {
			_, usage := flag.UnquoteUsage(f)
			fmt.Fprintf(&page, "- `--%s`: %s.%s\n", f.Name, usage, flagNotes(f))
		}
	}
	page.WriteString("\n### Available only through CONFIG SET\n\n")
	for _, s := range commands.RunTimeSettings() {
		fmt.Fprintf(&page, "- `%s`: %s. Default: `%s`.\n", s.Name, s.Meaning, s.Default)
	}
	_, err := io.WriteString(w, page.String())
	return err
}

// flagNotes describes a flag's default, and whether CONFIG SET can change the flag.
func flagNotes(f *flag.Flag) (notes string) {
	if f.DefValue != "" && f.DefValue != "false" {
		notes = " Default: `" + f.DefValue + "`."
	}
	switch redisName, ok := config.Tunable(f.Name); {
	case !ok:
		return notes
	case redisName != "":
		return notes + " **Live** (`" + redisName + "`)."
	}
	return notes + " **Live**."
}
