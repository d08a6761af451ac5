package cli

import (
	"crypto/sha256"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/rlserver/rlserver/admin"
	"github.com/rlserver/rlserver/policy"
)

// recordHost is an admin server with records in memory, behind a proxy that records request bodies.
type recordHost struct {
	*memoryPolicies

	url     string
	bodies  strings.Builder
	batches []int
	ids     []string // the parameters "batch"
	// fault returns the error of a write, counted from 1, and whether the write takes effect anyway.
	fault    func(write int) (applied bool, err error)
	patience int // retries of one request
}

func (h *recordHost) ChangeRecords(changes []policy.RecordChange, done func(policy.RecordResult, error)) {
	done(policy.RecordResult{}, h.write(changes))
}

func (h *recordHost) write(changes []policy.RecordChange) error {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.batches = append(h.batches, len(changes))
	applied, fault := h.fault(len(h.batches))
	next := h.view.Records().Copy()
	for i := range changes {
		if _, err := next.Apply(&changes[i], uint64(len(h.batches)), 0); err != nil {
			return err
		}
	}
	if applied {
		h.view = h.view.WithRecords(next)
	}
	return fault
}

func (h *recordHost) SetGrant(policy.Grant, func(int64, error)) { panic("an import sets no grant") }

// serveAdmin runs an admin server until the test ends, and returns its address.
func serveAdmin(t *testing.T, cfg admin.Config) string {
	t.Helper()
	server := admin.New(cfg)
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	go func() { _ = server.Serve(ln) }()
	t.Cleanup(func() { _ = server.Shutdown(t.Context()) })
	return ln.Addr().String()
}

func hostRecords(t *testing.T) *recordHost {
	t.Helper()
	h := &recordHost{memoryPolicies: &memoryPolicies{view: &policy.View{}}, patience: 3}
	h.fault = func(int) (bool, error) { return true, nil }
	cfg := adminConfig(h.memoryPolicies)
	cfg.Ops.Records = h
	cfg.Access = func(user, _ string) admin.Visitor {
		team := func(name string) bool { return strings.HasPrefix(name, "team:") }
		return map[string]admin.Visitor{
			"": {Role: admin.RoleAdmin}, "reader": {Role: admin.RoleReader},
			"team": {Role: admin.RoleUser, ManagesRecords: true, Sees: team},
		}[user]
	}
	addr := serveAdmin(t, cfg)
	proxy := httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: addr})
	proxy.Transport = &http.Transport{DisableKeepAlives: true}
	front := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		h.mu.Lock()
		h.bodies.Write(body)
		h.ids = append(h.ids, r.URL.Query()["batch"]...)
		h.mu.Unlock()
		r.Body = io.NopCloser(strings.NewReader(string(body)))
		r.Header.Del("Expect")
		proxy.ServeHTTP(w, r)
	}))
	t.Cleanup(front.Close)
	h.url = front.URL
	return h
}

// run runs `rlserver clients`. Its pauses end at once, and it gives up after h.patience of them.
func (h *recordHost) run(t *testing.T, stdin string, words ...string) outcome {
	t.Helper()
	var giveUp chan time.Time
	pauses := 0
	tick := func(interval time.Duration) <-chan time.Time {
		c := make(chan time.Time)
		switch pauses++; {
		case interval == retryTime:
			giveUp, pauses = c, 0
		case pauses > h.patience:
			close(giveUp)
		default:
			close(c)
		}
		return c
	}
	getenv := func(name string) string {
		if strings.Contains(strings.Join(words, " "), "--user") && name == "RLSERVER_CLI_PASSWORD" {
			return "password"
		}
		return ""
	}
	p := Process{LookupEnv: lookupWith(getenv), Stdin: strings.NewReader(stdin), tick: tick}
	return runIn(t.Context(), p, "clients", append([]string{words[0], "--url", h.url}, words[1:]...)...)
}

func (o outcome) has(t *testing.T, code int, texts ...string) {
	t.Helper()
	for _, text := range texts {
		if o.code != code || !strings.Contains(o.stdout+o.stderr, text) {
			t.Errorf("exit %d\nstdout: %s\nstderr: %s\nwant %d and %q", o.code, o.stdout, o.stderr, code, text)
		}
	}
}

func hashOf(secret string) string { return fmt.Sprintf("%x", sha256.Sum256([]byte(secret))) }

func TestImportWarnsOfMisspelledTiers(t *testing.T) {
	h := hostRecords(t)
	rule, err := policy.ReadOne([]byte(`{"tier": "pro", "limit": 1, "window": "1s"}`), "p", h.Bounds())
	if err != nil {
		t.Fatal(err)
	}
	h.view = h.view.Set(rule)
	h.run(t, "client,tier\na,por\nb,por\n", "import", "--dry-run", "-").has(t, 0, "2 to add",
		`warning: standard input: no policy has the tier "por"; did you mean "pro"?`)
}

func TestImportAndExport(t *testing.T) {
	h := hostRecords(t)
	const file = "client,tier,api_key,anchor,attr.region,email\n" +
		"b/1%,pro,secret-1,2026-01-31,eu,x@example.com\n=a,free,,,,\n"
	path := filepath.Join(t.TempDir(), "customers.csv")
	if err := os.WriteFile(path, []byte(file), 0o600); err != nil {
		t.Fatal(err)
	}
	h.run(t, "", "import", "--dry-run", path).has(t, 0, "a dry run: 2 to add, 0 to change, 0 to delete, 0 unchanged")
	h.run(t, "", "import", path).has(t, 0, "2 added, 0 changed", `customers.csv: column 6 "email" is skipped`)
	h.run(t, file, "import", "-").has(t, 0, "0 added, 0 changed, 0 deleted, 2 unchanged")
	for format, want := range map[string]string{
		"csv": "client,tier,anchor,api_key_hash,attr.region\n'=a,free,,,\nb/1%,pro,2026-01-31," + hashOf("secret-1") + ",eu\n",
		"jsonl": `{"client": "=a", "tier": "free"}` + "\n" + `{"client": "b/1%", "tier": "pro", "anchor": "2026-01-31", ` +
			`"attr": {"region": "eu"}, "api_key_hash": ["` + hashOf("secret-1") + `"]}` + "\n",
	} {
		if got := h.run(t, "", "export", "--format", format, "--user", "reader"); got != (outcome{0, want, ""}) {
			t.Errorf("export as %s: %+v, want %s", format, got, want)
		}
		h.run(t, want, "import", "--replace", "-").has(t, 0, "0 added, 0 changed, 0 deleted, 2 unchanged")
	}
	if len(h.batches) != 1 {
		t.Errorf("the writes were %v, want only the first import", h.batches)
	}
	const moved = "client,api_key\na,secret-1\n=a,secret-2\n"
	h.run(t, moved, "import", "-").has(t, 1, `line 2: the API key belongs to client "b/1%"`, "Nothing was changed")
	h.run(t, moved, "import", "--replace", "-").has(t, 0, "1 added, 1 changed, 1 deleted, 0 unchanged")
	h.run(t, "", "export").has(t, 0, "'=a,free,,"+hashOf("secret-2")+"\na,,,"+hashOf("secret-1")+"\n")
	if sent := h.bodies.String(); strings.Contains(sent, "secret") || !strings.Contains(sent, hashOf("secret-2")) {
		t.Errorf("want only hashes in the requests: %s", sent)
	}
}

func customers(n int) string {
	var file strings.Builder
	file.WriteString("client,api_key\n")
	for i := range n {
		fmt.Fprintf(&file, "c%d,key-%d\n", i, i)
	}
	return file.String()
}

func TestImportChecksTheWholeFileFirst(t *testing.T) {
	h := hostRecords(t)
	h.run(t, customers(6000)+"z,key-0\n", "import", "-").has(t, 1, "line 6002: another client has the same API key in line 2")
	h.run(t, "client\n", "import", "--replace", "-").has(t, 1, "--replace would delete all records")
	if len(h.batches) > 0 {
		t.Errorf("refused imports wrote %v", h.batches)
	}
}

func TestImportRights(t *testing.T) {
	h := hostRecords(t)
	h.run(t, "client,api_key\nhidden,taken\nteam:old,\n", "import", "-").has(t, 0, "2 added")
	h.run(t, "client\nx\n", "import", "-", "--user", "reader", "--dry-run").has(t, 1, "403", "@clients", "Nothing was changed")
	h.run(t, "client,api_key\nteam:a,\nteam:b,taken\nz,\n", "import", "-", "--user", "team").
		has(t, 1, "line 3: another client has this API key\nline 4: the key patterns", "Nothing was changed")
	h.run(t, "client\nteam:a\n", "import", "-", "--user", "team", "--replace").has(t, 0, "1 added, 0 changed, 1 deleted")
	h.run(t, "", "export").has(t, 0, "\nhidden,")
}

func TestImportRetriesAndResumes(t *testing.T) {
	h, file := hostRecords(t), customers(11_000)
	h.fault = func(int) (bool, error) { return false, policy.ErrNotWritten }
	h.run(t, file, "import", "-").has(t, 1, "503", "Nothing was changed")

	h.batches = nil
	h.fault = func(write int) (bool, error) {
		return write <= 2, map[int]error{1: policy.ErrOutcomeUnknown, 2: nil, 3: policy.ErrNotWritten}[min(write, 3)]
	}
	h.run(t, file, "import", "-").has(t, 2, "The import stopped after 5000 of 11000 changes")

	h.batches = nil
	h.fault = func(int) (bool, error) { return true, nil }
	h.run(t, file, "import", "-").has(t, 0, "6000 added, 0 changed, 0 deleted, 5000 unchanged")
	h.run(t, file, "import", "-").has(t, 0, "11000 unchanged")
	if fmt.Sprint(h.batches) != "[5000 1000]" {
		t.Errorf("the writes were %v", h.batches)
	}
}

// A refusal after an unknown outcome does not prove that nothing was changed.
func TestImportRemembersAnUnknownOutcome(t *testing.T) {
	h := hostRecords(t)
	h.fault = func(write int) (bool, error) {
		if write == 1 {
			return true, policy.ErrOutcomeUnknown
		}
		return false, policy.ErrNotWritten
	}
	h.run(t, customers(1), "import", "-").has(t, 2, "stopped after 0 of 1 changes")
}

func TestImportLimitsTheSizeOfBatches(t *testing.T) {
	h := hostRecords(t)
	file := strings.ReplaceAll(customers(5000), ",key", ","+strings.Repeat("t", 250)+",key")
	h.run(t, strings.Replace(file, ",", ",tier,", 1), "import", "-").has(t, 0, "5000 added")
	if len(h.batches) != 2 {
		t.Errorf("1.8 MB were written as %v", h.batches)
	}
}

func TestClientsArguments(t *testing.T) {
	h := hostRecords(t)
	for words, want := range map[string]string{
		"apply":                 "want list, set, get, delete, import or export",
		"import":                "want one FILE",
		"import missing.csv":    "missing.csv",
		"export out.csv":        "redirect the output",
		"export --format excel": "--format must be csv or jsonl",
	} {
		h.run(t, "", strings.Fields(words)...).has(t, 1, want)
	}
	other := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, "{}") }))
	h.run(t, "client\na\n", "import", "-", "--url", other.URL).has(t, 1, "unexpected response")
	other.Close()
	h.patience = 1 << 30 // a wrong --url is not retried
	h.run(t, "client\na\n", "import", "-", "--url", other.URL).has(t, 1, "is the server running")
}
