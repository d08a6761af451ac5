package cli

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"time"

	"github.com/rlserver/rlserver/internal/base/input"
	"github.com/rlserver/rlserver/snapshot"
	"github.com/rlserver/rlserver/snapshot/backup"
)

const inspectHelp = `FILE is from rlserver backup, or a .snapshot or .journal file from buckets/ in
the data directory. The command only reads it, so the server can keep running.

A backup is checked as for a restore; if it is damaged, the exit code is 1.
For a damaged snapshot or journal, the command shows what a node would load,
and which slots may lack buckets.

Examples:
  rlserver inspect limits.backup
  rlserver inspect rlserver-data/buckets/buckets-000042.snapshot
`

func inspect(_ context.Context, c *call) (err error) {
	file, err := os.Open(c.words[0])
	if err != nil {
		return err
	}
	defer file.Close() //nolint:errcheck // it was only read
	out := bufio.NewWriter(c.Stdout)
	defer func() { err = errors.Join(err, out.Flush()) }()
	if err := printFile(out, file); err != nil {
		return fmt.Errorf("%s: %w", c.words[0], err)
	}
	return nil
}

// printFile recognizes a backup by its first bytes, and takes anything else for a snapshot or journal.
func printFile(w io.Writer, file *os.File) error {
	r := bufio.NewReader(file)
	if start, _ := r.Peek(len(backup.Magic)); resemblesBackup(start) { // the next read repeats an error
		if err := printBackup(w, r); err != nil {
			return errors.New(input.Visible(err.Error()))
		}
		return nil
	}
	if _, err := file.Seek(0, io.SeekStart); err != nil { // a pipe
		return snapshot.Print(w, r)
	}
	return snapshot.Print(w, file)
}

// resemblesBackup reports whether most bytes of backup.Magic are in start, so that it may be damaged too.
func resemblesBackup(start []byte) bool {
	same := 0
	for i, c := range start {
		if c == backup.Magic[i] {
			same++
		}
	}
	return same > len(backup.Magic)/2
}

// printBackup names the policies and domains of a backup, and counts everything in it.
func printBackup(w io.Writer, file io.Reader) error {
	r, err := backup.NewReader(file)
	if errors.Is(err, backup.ErrNotBackup) {
		return errors.New("the backup is damaged: it does not begin with " + backup.Magic)
	}
	if err != nil {
		return err
	}
	begun := time.Unix(0, r.Header.Written).UTC().Format(time.RFC3339)
	fmt.Fprintf(w, "backup from node %q, begun %s\n", r.Header.Node, begun)
	var total tally
	err = r.Each(func(p backup.Part) error {
		c, err := p.Decode()
		if err != nil {
			return err
		}
		for _, rule := range c.Policies {
			fmt.Fprintf(w, "  policy %q\n", rule.Name)
		}
		for _, domain := range c.Domains {
			fmt.Fprintf(w, "  domain %q\n", domain.Name)
		}
		total.count(c)
		return nil
	})
	if err != nil {
		fmt.Fprintf(w, "intact before the damage: %s\n", &total)
		return fmt.Errorf("%w; rlserver restore refuses the file", err)
	}
	fmt.Fprintf(w, "complete: %s\n", &total)
	return nil
}
