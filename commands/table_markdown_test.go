package commands

import (
	"os"
	"strings"
	"testing"
)

func TestCommandsPageIsFresh(t *testing.T) {
	var want strings.Builder
	if err := Markdown(&want); err != nil {
		t.Fatal(err)
	}
	got, err := os.ReadFile("../docs/reference/commands.md")
	if err != nil {
		t.Fatal(err)
	}
	if string(got) != want.String() {
		t.Error("docs/reference/commands.md is stale: run make docs")
	}
}
