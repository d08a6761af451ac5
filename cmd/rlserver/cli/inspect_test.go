package cli

import (
	"os"
	"strings"
	"testing"

	"github.com/rlserver/rlserver/internal/testing/servertest"
)

func TestInspectBackup(t *testing.T) {
	raw, err := os.ReadFile("../../../snapshot/backup/testdata/format-1.backup")
	if err != nil {
		t.Fatal(err)
	}
	run := func(content string) outcome {
		var stdout, stderr strings.Builder
		args := []string{"inspect", servertest.WriteFile(t, "limits", content)}
		code := Run(t.Context(), args, Process{Stdout: &stdout, Stderr: &stderr})
		return outcome{code, stdout.String(), stderr.String()}
	}
	sound := string(raw)
	flip := func(i int) string { return sound[:i] + string([]byte{^sound[i]}) + sound[i+1:] }
	want := `backup from node "n1", begun 2027-01-15T08:00:00Z
  policy "monthly"
  domain "edge"
complete: 1 policy, 1 domain, 1 client, 1 grant, 1 bucket
`
	if got := run(sound); got != (outcome{0, want, ""}) {
		t.Errorf("got %+v\nwant %s", got, want)
	}
	run(sound[:len(sound)-1]).has(t, 1, "intact before the damage: 1 policy", "the backup is incomplete")
	run(flip(len(sound)-60)).has(t, 1, "1 grant, 0 buckets", "wrong checksum")
	run(sound+"x").has(t, 1, "other data follows its end")
	run(flip(0)).has(t, 1, "the backup is damaged")
	run(flip(8)).has(t, 1, "this release reads 1 to 2")
	run(sound[:7]).has(t, 1, "it stops after 7 bytes")
}
