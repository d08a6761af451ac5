package main

import (
	"regexp"
	"strings"
	"testing"

	"github.com/rlserver/rlserver/node"
)

func TestManPage(t *testing.T) {
	output := func(args ...string) string {
		var out strings.Builder
		if code := run(t.Context(), node.SystemPlatform(), args, func(string) (string, bool) { return "", false }, nil, &out, &out); code != 0 {
			t.Fatalf("%q: exit %d: %s", args, code, &out)
		}
		return out.String()
	}
	page := output("docs", "--man")
	wanted := []string{
		"\n.TH \"RLSERVER\" \"1\" \"\" \"rlserver ", `\-\-max\-memory bytes`, `\-\-endpoint \(aqPOST /login\(aq`, "app.secret \\\\\n",
	}
	commands := regexp.MustCompile(`(?m)^  (rlserver [a-z]+( [a-z]+)?) `)
	for _, help := range []string{output("help"), output("help", "clients"), output("help", "cluster")} {
		help, _, _ = strings.Cut(help, "\nExample")
		for _, listed := range commands.FindAllStringSubmatch(help, -1) {
			wanted = append(wanted, "\n.SS "+listed[1]+"\n")
		}
	}
	for _, want := range wanted {
		if !strings.Contains(page, want) {
			t.Errorf("the man page lacks %q", want)
		}
	}
}
