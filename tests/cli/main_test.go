// Package cli_test tests the command line: help, version, rlserver check and the flags of make run.
package cli_test

import (
	"testing"

	"go.uber.org/goleak"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }
