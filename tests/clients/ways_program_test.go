package clients

import (
	"bufio"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/rlserver/rlserver/internal/testing/servertest"
)

const (
	askEvery = 50 * time.Millisecond
	// slowCall tells a library that waits for a node from a busy machine.
	slowCall = 500 * time.Millisecond
	// recoveredAfter is the number of decisions in a row whose keys very probably lie on all three nodes.
	recoveredAfter = 15
)

// program is a running failoverClient.
type program struct {
	failoverClient

	stdin  io.Writer
	stdout *os.File
	lines  *bufio.Reader
	asked  int
}

func startProgram(t *testing.T, c failoverClient, addrs []string, ca string) *program {
	t.Helper()
	args := slices.Concat(c.run[1:], []string{strings.Join(addrs, ","), c.user(), sitePassword}, c.args)
	if c.secure {
		args = append(args, ca)
	}
	stderr, err := os.Create(filepath.Join(t.TempDir(), "stderr"))
	if err != nil {
		t.Fatal(err)
	}
	defer stderr.Close()
	stdout, output, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	defer output.Close()
	t.Cleanup(func() {
		stdout.Close()
		if text := readFile(t, stderr.Name()); t.Failed() && text != "" {
			t.Logf("the standard error of %s ends with: %q", c.name, text[max(0, len(text)-1000):])
		}
	})
	cmd := exec.Command(c.run[0], args...)
	cmd.Stdout, cmd.Stderr = output, stderr
	stdin, err := cmd.StdinPipe()
	if err != nil {
		t.Fatal(err)
	}
	servertest.Start(t, cmd)
	return &program{failoverClient: c, stdin: stdin, stdout: stdout, lines: bufio.NewReader(stdout)}
}

// ask returns the program's answer for key, or else why there is none.
func (p *program) ask(key string) string {
	if _, err := fmt.Fprintln(p.stdin, key); err != nil {
		return "no answer: " + err.Error()
	}
	if err := p.stdout.SetReadDeadline(time.Now().Add(testTimeout)); err != nil {
		return "no answer: " + err.Error()
	}
	line, err := p.lines.ReadString('\n')
	if err != nil {
		return "no answer: " + err.Error()
	}
	return strings.TrimSpace(line)
}

// askNext asks for a key that no other request has.
func (p *program) askNext() string {
	p.asked++
	return p.ask(fmt.Sprint(p.user(), ":", p.asked))
}

func (p *program) awaitDecision(t *testing.T) {
	t.Helper()
	servertest.Eventually(t, "a decision in "+p.name, func() bool { return p.askNext() == "allowed 1" })
}

// askingProgram is a program that gets a new key at every askEvery.
type askingProgram struct {
	*program

	longest map[syscall.Signal]time.Duration // from a fault to the last trouble after it

	mu      sync.Mutex
	streak  int       // decisions since the last trouble, or since awaitDecisions began
	trouble time.Time // the end of the last call that failed or was slow
	errors  []string
}

func keepAsking(t *testing.T, running *program) *askingProgram {
	t.Helper()
	var asking sync.WaitGroup
	p := &askingProgram{program: running, longest: map[syscall.Signal]time.Duration{}}
	asking.Go(func() {
		for tick := time.Tick(askEvery); t.Context().Err() == nil; <-tick {
			begun := time.Now()
			p.record(p.askNext(), begun)
		}
	})
	t.Cleanup(func() {
		asking.Wait()
		if t.Failed() && p.streak < recoveredAfter {
			t.Logf("the last errors of %s: %q", p.name, p.errors[max(0, len(p.errors)-5):])
		}
	})
	return p
}

func (p *askingProgram) record(line string, begun time.Time) {
	p.mu.Lock()
	defer p.mu.Unlock()
	switch {
	case p.streak >= recoveredAfter: // later trouble has another cause than the fault
	case line != "allowed 1":
		p.streak, p.trouble, p.errors = 0, time.Now(), append(p.errors, line)
	case time.Since(begun) > slowCall:
		p.streak, p.trouble = 0, time.Now()
	default:
		p.streak++
	}
}

func (p *askingProgram) lastTrouble() time.Time {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.trouble
}

// awaitDecisions waits until each program has got recoveredAfter new decisions in a row.
func awaitDecisions(t *testing.T, programs []*askingProgram) {
	t.Helper()
	for _, p := range programs {
		p.mu.Lock()
		p.streak = 0
		p.mu.Unlock()
	}
	for _, p := range programs {
		servertest.Eventually(t, "decisions in "+p.name, func() bool {
			p.mu.Lock()
			defer p.mu.Unlock()
			return p.streak >= recoveredAfter
		})
	}
}
