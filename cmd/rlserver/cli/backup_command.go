package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/rlserver/rlserver/internal/base/input"
	"github.com/rlserver/rlserver/ops/adminapi"
	"github.com/rlserver/rlserver/snapshot"
	"github.com/rlserver/rlserver/snapshot/backup"
)

const backupHelp = `Asks any node for the policies, Envoy domains, clients, grants and buckets of
its whole cluster. Decisions go on. Only its owner can read FILE. It replaces
an earlier backup only once it is complete. If a slot cannot be read, the
command fails and leaves no file. So it does while slots have no copy, unless
--incomplete is given.

With --keep, FILE is a directory, which gets a new file with the time in its
name. The oldest such files are deleted once the new one is complete.

Examples:
  rlserver backup limits.backup
  rlserver backup --keep 14 /var/backups/rlserver
`

func makeBackup(c *call) action {
	keepText := c.flags.String("keep", "", "write into the directory FILE, and keep this `number` of backups there")
	return func(ctx context.Context) error {
		if len(c.words) != 1 || c.words[0] == "" || c.words[0] == "-" {
			return c.wrongArguments("the name of one file, or with --keep of one directory")
		}
		if !c.isSet("keep") {
			return c.saveBackup(ctx, c.words[0])
		}
		keep, err := strconv.Atoi(*keepText)
		if err != nil || keep < 1 {
			return fmt.Errorf("--keep must be a number of backups, at least 1, got %q", *keepText)
		}
		if err := os.MkdirAll(c.words[0], 0o700); err != nil {
			return fmt.Errorf("--keep needs a directory: %w", err)
		}
		path := filepath.Join(c.words[0], time.Now().UTC().Format(keptLayout))
		if err := c.saveBackup(ctx, path); err != nil {
			return err
		}
		if c.warned {
			c.warn("", []string{"no older backup was deleted, because this one is incomplete"})
			return nil
		}
		return c.pruneBackups(path, keep)
	}
}

func (c *call) saveBackup(ctx context.Context, path string) error {
	q := request{method: http.MethodGet, path: "/v1/backup", query: c.withIncomplete(url.Values{}), wantType: backup.MediaType}
	var saved tally
	progress := c.newProgress()
	var trailer http.Header
	err := replaceBackup(path, func(file io.Writer) (err error) {
		trailer, err = c.server.download(ctx, q, func(body io.Reader) error { return saved.copy(file, body, progress) })
		return err
	})
	progress.clear()
	if err != nil {
		return fmt.Errorf("%w\n%s was not written", err, path)
	}
	c.warnIncomplete(trailer.Get(adminapi.WarningTrailer))
	fmt.Fprintf(c.Stdout, "%s: %s\n", path, &saved)
	if !c.warned {
		c.reportBackup(ctx)
	}
	return nil
}

// reportBackup tells the node that the file is on disk. A failure does not make the backup worse.
func (c *call) reportBackup(ctx context.Context) {
	q := postRequest(adminapi.BackupSavedPath, nil, struct{}{})
	q.changes = false // nobody has to check its outcome
	if _, err := c.server.do(ctx, q); err != nil {
		c.warn("the backup is complete, but the node's metrics may not show it: ", []string{err.Error()})
	}
}

// replaceBackup writes a temporary file, and gives it the name path once it is complete and on disk.
func replaceBackup(path string, write func(io.Writer) error) error {
	if target, err := filepath.EvalSymlinks(path); err == nil {
		path = target
	}
	if err := checkReplaceable(path); err != nil {
		return err
	}
	file, err := os.CreateTemp(filepath.Dir(path), "."+filepath.Base(path)+".*.tmp") // only its owner can read it
	if err != nil {
		return err
	}
	defer os.Remove(file.Name()) //nolint:errcheck // it is gone after the rename
	if err = write(file); err == nil {
		err = file.Sync()
	}
	if err := cmp.Or(err, file.Close()); err != nil {
		return err
	}
	if err := os.Rename(file.Name(), path); err != nil {
		return err
	}
	return snapshot.Dir(filepath.Dir(path)).Sync()
}

// checkReplaceable refuses to replace anything but an empty file or a backup.
func checkReplaceable(path string) error {
	info, err := os.Stat(path)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return nil
	case err != nil:
		return err
	case !info.Mode().IsRegular():
		return fmt.Errorf("%s is a directory or a device; want the name of a file, or --keep for a directory", path)
	}
	file, err := os.Open(path)
	if err != nil {
		return err
	}
	defer file.Close() //nolint:errcheck // it was only read
	if _, err := backup.NewReader(file); errors.Is(err, backup.ErrNotBackup) {
		return fmt.Errorf("%s exists and is not a backup; delete it, or choose another name", path)
	}
	return nil
}

// download passes the body of the response to use. --timeout limits each wait for data, not the whole.
func (r *adminClient) download(ctx context.Context, q request, use func(io.Reader) error) (trailer http.Header, _ error) {
	if err := r.choose(ctx); err != nil {
		return nil, err
	}
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	silence := time.AfterFunc(r.timeout, func() { cancel(context.DeadlineExceeded) })
	defer silence.Stop()
	response, err := r.stream(ctx, q)
	if err != nil {
		return nil, err
	}
	defer response.Body.Close() //nolint:errcheck // it was only read
	err = use(readerFunc(func(b []byte) (int, error) {
		silence.Reset(r.timeout)
		defer silence.Stop()
		n, err := response.Body.Read(b)
		if err != nil && !errors.Is(err, io.EOF) {
			err = r.transportError(r.endpoint(q), err)
		}
		return n, err
	}))
	return response.Trailer, err
}

type readerFunc func([]byte) (int, error)

// Read implements io.Reader.
func (f readerFunc) Read(b []byte) (int, error) { return f(b) }

// tally counts the contents of a backup.
type tally struct {
	policies, domains, clients, grants int
	buckets                            int64
	percent                            int // of the slots
}

// add checks a part, and counts its items.
func (t *tally) add(p backup.Part) error {
	c, err := p.Decode()
	if err != nil {
		return err
	}
	t.count(c)
	return nil
}

func (t *tally) count(c *backup.Contents) {
	t.policies += len(c.Policies)
	t.domains += len(c.Domains)
	t.clients += len(c.Clients)
	t.grants += len(c.Grants)
	t.buckets += c.Buckets
	t.percent = max(t.percent, c.Percent)
}

// copy copies a backup, and checks it as a restore would.
func (t *tally) copy(file io.Writer, body io.Reader, progress progress) error {
	r, err := backup.NewReader(io.TeeReader(body, file))
	if err == nil {
		err = r.Each(func(p backup.Part) error {
			defer progress.show("saving", t)
			return t.add(p)
		})
	}
	if err != nil {
		return errors.New(input.Visible(err.Error()))
	}
	return nil
}

func (t *tally) String() string {
	return strings.Join([]string{
		amount(int64(t.policies), "policy", "policies"), amount(int64(t.domains), "domain", "domains"),
		amount(int64(t.clients), "client", "clients"), amount(int64(t.grants), "grant", "grants"),
		amount(t.buckets, "bucket", "buckets"),
	}, ", ")
}

func amount(n int64, one, many string) string {
	if n == 1 {
		return "1 " + one
	}
	return fmt.Sprint(n, " ", many)
}

// keptLayout is the name of a file of backup --keep, as a layout for the time in UTC. The names sort by age.
const keptLayout = "rlserver-20060102T150405Z.backup"

// pruneBackups deletes the oldest files of backup --keep beside newest, so that keep remain. newest always stays,
// even if the clock was set back. It also deletes what a killed command has left at least a day ago.
func (c *call) pruneBackups(newest string, keep int) error {
	dir := filepath.Dir(newest)
	entries, err := os.ReadDir(dir)
	kept := 1
	for _, entry := range slices.Backward(entries) {
		name := entry.Name()
		_, isBackup := keptAt(name)
		switch {
		case !entry.Type().IsRegular() || name == filepath.Base(newest):
		case isBackup && kept < keep:
			kept++
		case isBackup || isAbandoned(name):
			failure := os.Remove(filepath.Join(dir, name))
			if failure == nil {
				fmt.Fprintf(c.Stdout, "%s: deleted\n", filepath.Join(dir, name))
			}
			err = errors.Join(err, failure)
		}
	}
	if err != nil {
		return fmt.Errorf("%s was written, but older backups were not deleted: %w", newest, err)
	}
	return nil
}

func keptAt(name string) (_ time.Time, ok bool) {
	at, err := time.Parse(keptLayout, name)
	return at, err == nil && at.Format(keptLayout) == name
}

// isAbandoned reports whether name is an old temporary file of replaceBackup.
func isAbandoned(name string) bool {
	rest, temporary := strings.CutSuffix(name, ".tmp")
	rest, hidden := strings.CutPrefix(rest, ".")
	at, ok := keptAt(strings.TrimSuffix(rest, filepath.Ext(rest)))
	return temporary && hidden && ok && time.Since(at) > 24*time.Hour
}
