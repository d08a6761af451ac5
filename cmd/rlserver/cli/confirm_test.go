package cli

import (
	"context"
	"errors"
	"io"
	"os"
	"strings"
	"testing"
)

func onTerminal(any) bool { return true }

func TestConfirm(t *testing.T) {
	for answer, want := range map[string]bool{
		"y\n": true, " YES \r\n": true, "\n": false, "n\n": false, "yesterday\n": false, "y": false, "": false,
	} {
		var asked strings.Builder
		c := call{Process: Process{Stdin: strings.NewReader(answer), Stderr: &asked, isTerminal: onTerminal}}
		if err := c.confirm(t.Context(), "Go?"); (err == nil) != want || !strings.HasPrefix(asked.String(), "Go? [y/N] ") {
			t.Errorf("%q: asked %q, got %v", answer, &asked, err)
		}
	}
}

func TestConfirmEndsWithAnInterrupt(t *testing.T) {
	stdin, keyboard := io.Pipe()
	defer keyboard.Close()
	ctx, interrupt := context.WithCancel(t.Context())
	interrupt()
	c := call{Process: Process{Stdin: stdin, Stderr: io.Discard, isTerminal: onTerminal}}
	if err := c.confirm(ctx, "Go?"); !errors.Is(err, errDeclined) {
		t.Error(err)
	}
}

func TestNullDeviceIsNoTerminal(t *testing.T) {
	null, err := os.Open(os.DevNull)
	if err != nil {
		t.Fatal(err)
	}
	defer null.Close()
	if isTerminal(null) {
		t.Error("a cron job would be asked")
	}
}
