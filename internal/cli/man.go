package cli

import (
	"fmt"
	"strings"

	"github.com/rlserver/rlserver/internal/config"
)

// ManPage returns rlserver(1) in roff. It has the texts of --help, of the server and of every command.
func ManPage(version string) string {
	var page strings.Builder
	fmt.Fprintf(&page, ".TH RLSERVER 1 \"\" \"rlserver %s\"\n", version)
	page.WriteString(".SH NAME\nrlserver \\- a rate limiter that speaks the Redis protocol\n")
	page.WriteString(".SH SYNOPSIS\n" + verbatim(Overview()))

	var settings strings.Builder
	config.Usage(&settings)
	page.WriteString(".SH THE SERVER\n" + verbatim(settings.String()))

	page.WriteString(".SH COMMANDS\n")
	for _, cmd := range commands() {
		var help strings.Builder
		cmd.printHelp(&help)
		page.WriteString(".SS rlserver " + cmd.name + "\n" + verbatim(help.String()))
	}
	return page.String()
}

// verbatim makes roff print text as it is, so that its examples can be copied. The text has up to 80 columns, and
// is therefore not indented.
func verbatim(text string) string {
	escape := strings.NewReplacer(`\`, `\e`, "-", `\-`, "'", `\(aq`, "`", `\(ga`, "~", `\(ti`, "\n.", "\n\\&.")
	return ".nf\n.in 0\n" + escape.Replace(text) + ".in\n.fi\n"
}
