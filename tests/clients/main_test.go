package clients

import (
	"errors"
	"fmt"
	"os"
	"testing"

	"go.uber.org/goleak"

	"github.com/rlserver/rlserver/internal/testing/servertest"
)

// The directories of the binaries that all tests share: the Go and C client programs, and rlserver.
var bin, serverDir string

func TestMain(m *testing.M) {
	code, err := run(m)
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		code = 1
	}
	os.Exit(code)
}

func run(m *testing.M) (code int, err error) {
	if bin, err = os.MkdirTemp("", "rlserver-clients-"); err != nil {
		return 0, err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(bin)) }()
	if serverDir, err = servertest.BuildServer("../.."); err != nil {
		return 0, err
	}
	if err := servertest.Build(".", "./go/...", bin); err != nil {
		return 0, err
	}
	if code = m.Run(); code == 0 {
		err = goleak.Find()
	}
	return code, err
}
