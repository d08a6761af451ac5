package cli_test

import (
	"bytes"
	"compress/gzip"
	"crypto/sha256"
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"

	"github.com/rlserver/rlserver/internal/testing/servertest"
	"github.com/rlserver/rlserver/tests/harness"
)

func TestNoEntranceStoresAStandInForAKey(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T) {
		n := standalone(t)
		for key, cause := range map[string]string{"sk-...k1ab": "is masked", "undefined": "stands for a missing value"} {
			file := fileWith(t, "key", key)
			harness.Dial(t, n.Addr, nil).Expect(t, "RL.CLIENT.SET acme APIKEY "+key, "-ERR APIKEY "+cause)
			expectRun(t, n, "clients set acme --add-key-file "+file, 1, cause)
			expectRun(t, n, "clients import "+fileWith(t, "c.csv", "client,api_key\nacme,"+key), 1, "line 2: api_key "+cause)
			body := strings.NewReader(fmt.Sprintf(`{"api_key": %q}`, key))
			request, _ := http.NewRequestWithContext(t.Context(), http.MethodPut, "http://"+n.AdminAddr+"/v1/clients/acme", body)
			request.Header.Set("Content-Type", "application/json")
			response, err := servertest.HTTPClient(t).Do(request)
			if err != nil {
				t.Fatal(err)
			}
			text, _ := io.ReadAll(response.Body)
			_ = response.Body.Close()
			if response.StatusCode != http.StatusBadRequest || !bytes.Contains(text, []byte(cause)) {
				t.Errorf("PUT of %s: %s %s", key, response.Status, text)
			}
			expectRun(t, n, "clients get acme", 1, "404")

			// A record that has such a key keeps it until it is revoked.
			expectReply(t, n, fmt.Sprintf("RL.CLIENT.SET old APIKEYHASH %x", sha256.Sum256([]byte(key))), ":")
			expectRun(t, n, "clients set old --revoke-key-file "+file, 0, "^Changed")
		}
	})
}

// repeated returns start, and then about that many MiB of part.
func repeated(start, part string, mebibytes int) io.Reader {
	block := strings.Repeat(part, max(1<<20/len(part), 1))
	readers := []io.Reader{strings.NewReader(start)}
	for range mebibytes {
		readers = append(readers, strings.NewReader(block))
	}
	return io.MultiReader(readers...)
}

// packed returns a text that gzip has packed.
func packed(text string) string {
	var out strings.Builder
	w := gzip.NewWriter(&out)
	_, _ = io.WriteString(w, text)
	_ = w.Close()
	return out.String()
}

func TestHugeInputIsRefusedWithinAGibibyte(t *testing.T) {
	servertest.Long(t)
	needTrueMemory(t)
	bomb := func(text string, times int) io.Reader { return strings.NewReader(strings.Repeat(packed(text), times)) }
	request := `192.0.2.7 - - [31/Jan/2026:09:00:00 +0000] "GET /` + strings.Repeat("a", 1e6) + ` HTTP/1.1" 200 5` + "\n"
	const records, list = "clients import -", "block --name x --from -"
	for _, test := range []struct {
		command string
		input   io.Reader
		want    string
	}{
		{records, repeated("client,tier\na", ",", 50), "line 2: the row is longer than 1 MiB"},
		{records, repeated(`{"client": "a", "note": "`, "a", 900), "line 1: the row is longer than 1 MiB"},
		{list, repeated("192.0.2.7", ",1", 50), "line 1: a line may have 64 KiB"},
		{list, repeated("[", `{"a":"b"},`, 60), "more than 2000000 values"},
		{list, bomb(strings.Repeat("a\n", 1<<19), 30), "a list may have 5000000 lines"},
		{list, bomb(strings.Repeat("a", 1<<20), 2000), "longer than 67108864 bytes"},
		{"replay -", bomb(request, 600), "longer than 128 KiB"},
		{"inspect /dev/stdin", repeated("", "a", 2000), "a stream may have 128 MiB"},
	} {
		words := strings.Fields(test.command)
		if test.command == records || test.command == list {
			words = append(words, "--url", "http://"+servertest.FreeAddr(t))
		}
		capped := []string{"-c", `ulimit -d 1048576 && exec "$0" "$@"`, harness.Binary(t)}
		cmd := harness.Command(t, "sh", append(capped, words...)...)
		cmd.Stdin = test.input
		if output, _ := cmd.CombinedOutput(); cmd.ProcessState.ExitCode() != 1 || !bytes.Contains(output, []byte(test.want)) {
			t.Errorf("%s: %v with %.300q, want %s", test.command, cmd.ProcessState, output, test.want)
		}
	}
}
