package cli

import (
	"testing"

	"github.com/spf13/cobra"
	"go.uber.org/goleak"
)

func TestMain(m *testing.M) {
	cobra.EnableCommandSorting = false // as cmd/rlserver does
	goleak.VerifyTestMain(m)
}
