package cli

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"os"
	"strings"

	"github.com/mattn/go-isatty"
)

// AreTerminals reports whether all streams are terminals. Other devices, such as /dev/null, are not.
func AreTerminals(streams ...any) bool {
	for _, stream := range streams {
		if file, ok := stream.(*os.File); !ok || !isatty.IsTerminal(file.Fd()) {
			return false
		}
	}
	return true
}

var errDeclined = errors.New("not confirmed; answer yes, or add --yes")

func (c *call) asks() bool { return c.Interactive && !c.yes }

// confirm asks on a terminal, and fails unless the answer is y or yes. With --yes and in a script, it
// asks nothing and succeeds.
func (c *call) confirm(ctx context.Context, question string) error {
	if !c.asks() {
		return nil
	}
	fmt.Fprintf(c.Stderr, "%s [y/N] ", question)
	answer := make(chan string, 1)
	go func() { // a signal does not end the read, but the process exits soon after it
		line, _ := bufio.NewReader(c.Stdin).ReadString('\n') // after an error, it has no line end
		answer <- line
	}()
	var line string
	select {
	case line = <-answer:
	case <-ctx.Done():
	}
	switch word := strings.ToLower(strings.TrimSpace(line)); {
	case !strings.HasSuffix(line, "\n"):
		fmt.Fprintln(c.Stderr)
	case word == "y" || word == "yes":
		return nil
	}
	return errDeclined
}
