package cli

import (
	"compress/gzip"
	"strings"
	"testing"

	"github.com/rlserver/rlserver/cmd/rlserver/cli/listfile"
	"github.com/rlserver/rlserver/internal/base/input"
	"github.com/rlserver/rlserver/ops/adminapi"
)

func TestListName(t *testing.T) {
	for from, want := range map[string]string{
		"lists/drop.txt": "drop", "drop (1).txt": "drop", "drop.txt.1": "drop", "drop": "drop", "drop_v6.json": "drop_v6",
		"blocklist.de.ipset": "blocklist.de", "my list.csv": "my-list", "3.txt": "3",
		".netset": ".netset", "-": "", "/dev/fd/63": "", "/dev/stdin": "", "/proc/self/fd/11": "",
		"/dev/shm/drop.txt": "drop", "drop.txt.gz": "drop", "drop.gz": "drop", "drop.txt (1).gz": "drop",
	} {
		if got, err := listName(from, ""); got != want || (err != nil) != (want == "") {
			t.Errorf("%s: got %q, %v", from, got, err)
		}
	}
}

func packed(text string) string {
	var out strings.Builder
	w := gzip.NewWriter(&out)
	_, _ = w.Write([]byte(text))
	_ = w.Close()
	return out.String()
}

func TestPackedLists(t *testing.T) {
	const awsRanges = `{"syncToken": "1769850000", "prefixes": [
		{"ip_prefix": "192.0.2.7/32", "service": "AMAZON"}, {"ip_prefix": "192.0.2.7", "service": "S3"},
		{"ip_prefix": "198.51.100.0/24", "service": "EC2"}
	], "ipv6_prefixes": [{"ipv6_prefix": "2001:db8::/32", "service": "EC2"}]}`
	whole := packed("192.0.2.7\r\n")
	for _, test := range []struct{ file, want, refusal string }{
		{file: whole + packed("198.51.100.0/24\r\n2001:db8::/32"), want: "192.0.2.7 198.51.100.0/24 2001:db8::/32"},
		{file: packed(awsRanges), want: "192.0.2.7 198.51.100.0/24 2001:db8::/32"},
		{file: whole[:len(whole)-3], refusal: "standard input ends in the middle of its gzip data"},
		{file: whole + "198.51.100.8", refusal: "gzip: invalid header"},
		{file: packed(strings.Repeat("\n", adminapi.MaxListBytes+1)), refusal: "standard input is longer than"},
		{file: packed("192.0.2.7\nx y"), refusal: "standard input: line 2: "},
	} {
		var stderr strings.Builder
		c := call{Process: Process{Stdin: strings.NewReader(test.file), Stderr: &stderr}}
		all, err := c.loadBlocklist("-", input.Encoding{}, listfile.Options{})
		refused := err != nil && strings.Contains(err.Error(), test.refusal)
		if got := strings.Join(all, " "); got != test.want || refused != (test.refusal != "") || stderr.Len() > 0 {
			t.Errorf("got %q, %v, and the warnings %q; want %s%s", got, err, &stderr, test.want, test.refusal)
		}
	}
}
