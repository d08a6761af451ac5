package cli

import (
	"strings"
	"testing"

	"github.com/rlserver/rlserver/internal/testing/servertest"
)

func TestImportInAnotherEncoding(t *testing.T) {
	h := hostRecords(t)
	const table = "client,tier\nacme,pro\n\xa3ukasz,pro\n"
	h.run(t, table, "import", "-").has(t, 1, "standard input: line 3: the text is not UTF-8", "CSV UTF-8", "--encoding")
	h.run(t, table, "import", "--encoding", "polish", "-").has(t, 1, "polish", "such as windows-1252")
	h.run(t, table, "import", "--encoding", "windows-1250", "-").has(t, 0, "2 added")
	h.run(t, "", "export").has(t, 0, "\nŁukasz,pro")
}

func TestReplayInAnotherEncoding(t *testing.T) {
	clients := servertest.WriteFile(t, "clients.csv", "client,tier\n\xa3ukasz,pro\n")
	args := "--json --field client=user --encoding windows-1250 --clients " + clients + " -"
	stdout, stderr, code := replayWith(t, args, replayedLine(",\"user\":\"\xa3ukasz\""))
	if code != 0 || !strings.Contains(stdout, "Łukasz") || strings.Contains(stderr, "--encoding") {
		t.Errorf("exit %d: %s%s", code, stdout, stderr)
	}
}

func TestListInAnotherEncoding(t *testing.T) {
	const list = "192.0.2.7\n192.0.2.8 # \xa3\xf3d\x9f\n"
	c := call{Process: Process{Stdin: strings.NewReader(list)}}
	var f blockFlags
	_, err := c.loadBlocklist("-", f.encoding, f.Options)
	if err == nil || !strings.Contains(err.Error(), "standard input: line 2: the text is not UTF-8") {
		t.Errorf("got %v", err)
	}
	if err := f.encoding.Set("windows-1250"); err != nil {
		t.Fatal(err)
	}
	c.Stdin = strings.NewReader(packed(list))
	if all, err := c.loadBlocklist("-", f.encoding, f.Options); err != nil || len(all) != 2 {
		t.Errorf("got %q, %v", all, err)
	}
}

// A file that may have another purpose is skipped, but not a domain, which would then be deleted.
func TestEnvoyFolderWithAnotherEncoding(t *testing.T) {
	h := hostPolicies(t, nil, nil)
	dir := t.TempDir()
	writeTree(t, dir, map[string]string{"a.yaml": "domain: a", "notes.txt": "caf\xe9"})
	h.envoy(t, "", "apply", dir).expect(t, 0, "1 added", "notes.txt: line 1: the text is not UTF-8")
	writeTree(t, dir, map[string]string{"more/b.yaml": "# caf\xe9\ndomain: b"})
	h.envoy(t, "", "apply", dir).expect(t, 1, "", "b.yaml: line 1: the text is not UTF-8; save it as UTF-8\n")
}

func TestKeyFileWithoutAKey(t *testing.T) {
	h := hostRecords(t)
	for text, want := range map[string]string{
		"${ACME_KEY}\n":  "line 1: a variable",
		"# ACME's key\n": "line 1: a comment",
		"ACME\xa3":       "line 1: the text is not UTF-8",
	} {
		got := h.run(t, text, "set", "a", "--add-key-file", "-")
		if got.has(t, 1, want); strings.Contains(got.stderr, "ACME") {
			t.Errorf("the error shows the line: %s", got.stderr)
		}
	}
}
