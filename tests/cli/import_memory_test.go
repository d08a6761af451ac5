package cli_test

import (
	"bufio"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/rlserver/rlserver/internal/testing/servertest"
	"github.com/rlserver/rlserver/tests/harness"
)

const million = 1_000_000

// writeRecordPage answers as a server with a million records does.
func writeRecordPage(w io.Writer, from string) {
	const page = 10_000
	var first int
	_, _ = fmt.Sscanf(from, "customer-%d", &first)
	before := `{"clients": [`
	for i := first; i < first+page; i++ {
		fmt.Fprintf(w, `%s{"name": "customer-%07d", "tier": "free", "api_key_hash": ["%064[2]d"]}`, before, i)
		before = ","
	}
	if first+page == million {
		fmt.Fprint(w, "]}")
	} else {
		fmt.Fprintf(w, `], "next": "customer-%07d"}`, first+page)
	}
}

// TestImportMemory replaces a million records by a million rows from a pipe, of which half are new. The text alone
// exceeds the bound. The server is a stand-in, which reads the command's peak at each request.
func TestImportMemory(t *testing.T) {
	servertest.BeforeRelease(t)
	needTrueMemory(t)
	note := strings.Repeat("x", 250)
	for name, format := range map[string]struct{ header, row string }{
		"CSV":  {"client,tier,api_key,anchor,note\n", "customer-%07d,pro,secret-%[1]d,170%07[1]d,%s\r\n"},
		"JSON": {"", `{"client": "customer-%07d", "api_key": "secret-%[1]d", "attr": {"zone": "eu"}, "note": "%s"}` + "\n"},

		"a tier for each": {"client,tier,api_key,note\n", "customer-%07d,plan-%07[1]d,secret-%[1]d,%s\n"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			var pid, peak atomic.Int64
			server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				status, _ := os.ReadFile(fmt.Sprintf("/proc/%d/status", pid.Load()))
				peak.Store(harness.NumberAfter(string(status), "VmHWM:") << 10)
				_, _ = io.Copy(io.Discard, r.Body)
				w.Header().Set("Content-Type", "application/json")
				if r.Method == http.MethodGet && r.URL.Path == "/v1/clients" {
					writeRecordPage(w, r.FormValue("from"))
				} else {
					fmt.Fprint(w, `{"refused": [], "policies": []}`)
				}
			}))
			defer server.Close()

			var output strings.Builder
			cmd := harness.ServerCommand(t, "clients", "import", "--replace", "--url", server.URL, "-")
			cmd.Stdout, cmd.Stderr = &output, &output
			pipe, err := cmd.StdinPipe()
			if err != nil {
				t.Fatal(err)
			}
			command := servertest.Start(t, cmd)
			pid.Store(int64(cmd.Process.Pid))
			rows := bufio.NewWriterSize(pipe, 64<<10)
			fmt.Fprint(rows, format.header)
			for i := range million {
				fmt.Fprintf(rows, format.row, million/2+i, note)
			}
			_ = rows.Flush() // the output shows a failure
			_ = pipe.Close()
			<-command.Exited

			t.Logf("the peak is %d MB", peak.Load()/1e6)
			const want = "500000 added, 500000 changed, 500000 deleted, 0 unchanged\n"
			if !strings.HasSuffix(output.String(), want) || peak.Load() == 0 || peak.Load() > 300e6 {
				t.Errorf("want at most 300 MB and %sgot %s", want, &output)
			}
		})
	}
}
