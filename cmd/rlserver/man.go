package main

import (
	"io"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/cobra/doc"
)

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
