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

// isTerminal reports whether stream is a terminal. Other devices, such as /dev/null, are not.
func isTerminal(stream any) bool {
	file, ok := stream.(*os.File)
	return ok && isatty.IsTerminal(file.Fd())
}

var errDeclined = errors.New("not confirmed; answer yes, or add --yes")

// asks reports whether a person sees a question and can answer it, and has not given --yes.
func (c *call) asks() bool { return c.isTerminal(c.Stdin) && c.isTerminal(c.Stderr) && !c.yes }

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
