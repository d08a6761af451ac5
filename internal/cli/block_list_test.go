package cli

import (
	"testing"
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
