package main

import (
	_ "embed"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/cobra/doc"
	"github.com/spf13/pflag"

	"github.com/rlserver/rlserver/admin"
	"github.com/rlserver/rlserver/commands"
	"github.com/rlserver/rlserver/node/config"
)

// docsCommand returns `rlserver docs DIR`, which generates the reference pages. With --man in place of DIR, it
// prints the man page for the packages.
func docsCommand() *cobra.Command {
	cmd := &cobra.Command{Use: "docs", Hidden: true}
	man := cmd.Flags().Bool("man", false, "print the man page")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		switch {
		case *man:
			return writeManPage(cmd.OutOrStdout(), cmd.Root())
		case len(args) != 1:
			return errors.New("usage: rlserver docs DIR")
		}
		return writeDocs(args[0])
	}
	return cmd
}

// writeDocs writes the generated pages into dir. Tests fail if those in docs/reference are stale.
func writeDocs(dir string) error {
	return errors.Join(
		writePage(filepath.Join(dir, "commands.md"), commands.Markdown),
		writePage(filepath.Join(dir, "configuration.md"), configurationPage),
		writePage(filepath.Join(dir, "metrics.md"), admin.MetricsPage),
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
		group.Flags.VisitAll(func(f *pflag.Flag) {
			_, usage := pflag.UnquoteUsage(f)
			fmt.Fprintf(&page, "- `--%s`: %s.%s\n", f.Name, usage, flagNotes(f))
		})
	}
	page.WriteString("\n### Available only through CONFIG SET\n\n")
	for _, s := range commands.RunTimeSettings() {
		fmt.Fprintf(&page, "- `%s`: %s. Default: `%s`.\n", s.Name, s.Meaning, s.Default)
	}
	_, err := io.WriteString(w, page.String())
	return err
}

// flagNotes describes a flag's default, and whether CONFIG SET can change the flag.
func flagNotes(f *pflag.Flag) (notes string) {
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

// writeManPage writes rlserver(1). It is one page with the help of the server and of every command.
func writeManPage(w io.Writer, root *cobra.Command) error {
	whole := &cobra.Command{
		Use: "rlserver [COMMAND] [flags]", Short: root.Short, Long: helpAsMarkdown(root), DisableAutoGenTag: true,
	}
	whole.InitDefaultHelpFlag()
	whole.Flag("help").Hidden = true // or else a section OPTIONS would list only this flag
	header := &doc.GenManHeader{Source: "rlserver " + fullVersion(), Date: new(time.Time)}
	var page strings.Builder
	if err := doc.GenMan(whole, header, &page); err != nil {
		return err
	}
	_, err := strings.NewReplacer(
		`"Jan 0001"`, `""`, // the page has no date, so that builds are reproducible
		"\n.EX\n", "\n.EX\n.in 0\n", // the help has up to 80 columns
		// roff must keep these characters as they are, so that examples can be copied.
		`\-`, `\-`, "-", `\-`, "'", `\(aq`, "`", `\(ga`, "~", `\(ti`,
	).WriteString(w, page.String())
	return err
}

// helpAsMarkdown returns the help of cmd, and that of each command below it under a heading.
func helpAsMarkdown(cmd *cobra.Command) string {
	var text strings.Builder
	text.WriteString("```\n")
	cmd.SetOut(&text)
	cmd.HelpFunc()(cmd, nil)
	text.WriteString("```\n")
	for _, member := range cmd.Commands() {
		if !member.Hidden {
			text.WriteString("\n### " + member.CommandPath() + "\n" + helpAsMarkdown(member))
		}
	}
	return text.String()
}
