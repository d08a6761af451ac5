package cli

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"os"

	"github.com/rlserver/rlserver/snapshot"
)

const inspectUsage = `rlserver inspect: print a snapshot or journal as text

Usage: rlserver inspect FILE

FILE is a .snapshot or .journal file from buckets/ in the data directory.
The command only reads the file, so the server can keep running.
For a damaged file, it shows what a node would load, and which slots may lack
buckets.

Example:
  rlserver inspect rlserver-data/buckets/buckets-000042.snapshot
`

// inspect runs `rlserver inspect`. It only reads the file, so it is safe while the server runs.
func inspect(args []string, stdout io.Writer) (err error) {
	if len(args) != 1 {
		return errors.New("want the name of one file; see rlserver inspect --help")
	}
	switch args[0] {
	case "help", "-h", "-help", "--help":
		fmt.Fprint(stdout, inspectUsage)
		return nil
	}
	file, err := os.Open(args[0])
	if err != nil {
		return err
	}
	defer file.Close() //nolint:errcheck // it was only read
	out := bufio.NewWriter(stdout)
	defer func() { err = errors.Join(err, out.Flush()) }()
	if err := snapshot.Print(out, file); err != nil {
		return fmt.Errorf("%s: %w", args[0], err)
	}
	return nil
}
