package cli_test

import (
	"bytes"
	"compress/gzip"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/rlserver/rlserver/internal/testing/servertest"
	"github.com/rlserver/rlserver/tests/harness"
)

func TestReplayOfMoreFilesThanCanBeOpen(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	for i := range 300 {
		var file bytes.Buffer
		w := gzip.NewWriter(&file)
		fmt.Fprintf(w, `{"ts":%d,"ip":"192.0.2.7","request":"GET /"}`, 1769850000+i/2*300)
		w.Close()
		if err := os.WriteFile(filepath.Join(dir, fmt.Sprint(i, ".gz")), file.Bytes(), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	cmd := exec.CommandContext(t.Context(), "sh", "-c", `ulimit -n 64 && exec "$0" replay --json *.gz`, harness.Binary(t))
	cmd.Dir = dir
	if result := servertest.RunToEnd(t, cmd); !strings.Contains(result.Stdout, `"requests": 300,`) {
		t.Errorf("got %+v", result)
	}
}
