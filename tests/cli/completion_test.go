package cli_test

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/rlserver/rlserver/internal/testing/servertest"
	"github.com/rlserver/rlserver/tests/harness"
)

// Each script loads the completion as its help says, and prints what the Tab key offers after $LINE.
var completeIn = map[string]string{
	"bash": `source /usr/share/bash-completion/bash_completion
		source <(rlserver completion bash)
		COMP_LINE=$LINE COMP_POINT=${#LINE} COMP_WORDS=($LINE)
		COMP_CWORD=$((${#COMP_WORDS[@]} - 1))
		__start_rlserver
		echo "${COMPREPLY[@]}"`,
	"fish": `rlserver completion fish | source; complete --do-complete $LINE`,
	// zsh completes only on a terminal. Ctrl-A goes to the start of the completed line.
	"zsh": `zmodload zsh/zpty
		zpty shell zsh -f
		zpty -w shell 'bindkey -e; autoload -Uz compinit; compinit -u -D; source <(rlserver completion zsh); echo load$?ed'
		zpty -r shell output '*load0ed*'
		zpty -w shell $LINE$'\t\Caecho \Ce done$?; exit'
		zpty -r shell output '*done0*'
		print -r -- $output`,
}

func TestCompletionInShells(t *testing.T) {
	servertest.Long(t)
	dir := t.TempDir()
	if err := os.Symlink(harness.ServerCommand(t).Path, filepath.Join(dir, "rlserver")); err != nil {
		t.Fatal(err)
	}
	for shell, script := range completeIn {
		t.Run(shell, func(t *testing.T) {
			servertest.Need(t, shell, "--version")
			for line, want := range map[string]string{
				"rlserver expl":                   "explain",
				"rlserver clients li":             "list",
				"rlserver help unbl":              "unblock",
				"rlserver policies apply --dr":    "--dry-run",
				"rlserver top --json --password-": "--password-file",
				"rlserver --max-me":               "--max-memory",
				"rlserver health --rea":           "--ready",
			} {
				cmd := exec.Command(shell, "-c", script)
				cmd.Env = []string{"PATH=" + dir + ":" + os.Getenv("PATH"), "HOME=" + dir, "TERM=dumb", "LINE=" + line}
				if got := servertest.Run(t, cmd); !strings.Contains(got.Stdout, want) {
					t.Errorf("%s: got %+v, want %s", line, got, want)
				}
			}
		})
	}
}
