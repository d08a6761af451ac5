package cli

import (
	"bufio"
	"context"
	"fmt"
	"net"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

// The progress bar is redrawn until no slot has to move.
func TestWatchMoves(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		left := []int{100, 400, 200, 0}
		var out strings.Builder
		err := watchMoves(t.Context(), func(context.Context) (moveStatus, error) {
			now := moveStatus{left: left[0], rebalance: "on", owned: 4096, leader: "n1"}
			if left[0] == 200 {
				now.leader = ""
			}
			left = left[1:]
			return now, nil
		}, &out)
		want := "\r[" + bar(0, 1) + "] 0 of 100 slots moved" +
			"\r[" + bar(0, 1) + "] 0 of 400 slots moved" +
			"\r[####################....................] 200 of 400 slots moved\nno leader is known: slots will move after the next election\n" +
			"\r[########################################] 400 of 400 slots moved" +
			"\nrebalance is on, this node has 4096 slots\n"
		if err != nil || out.String() != want {
			t.Errorf("%q, %v", out.String(), err)
		}
	})
}

func TestReadReply(t *testing.T) {
	for text, want := range map[string]string{
		"+OK\r\n":                         `["OK"] <nil>`,
		"*0\r\n":                          `[] <nil>`,
		"*2\r\n$0\r\n\r\n$3\r\na\r\n\r\n": `["" "a\r\n"] <nil>`,
		"-NOPERM \x1b[2J\r\n":             "[] NOPERM  [2J",
		"*2\r\n$1\r\na\r\n":               "[] EOF",
		"$5\r\nab":                        "[] unexpected EOF",
		"*1\r\n*1\r\n":                    "[] unexpected reply",
		"$9223372036854775807\r\n":        "[] unexpected reply",
		"HTTP/1.1 400 Bad Request\r\n":    "[] unexpected reply",
	} {
		reply, err := readReply(bufio.NewReader(strings.NewReader(text)))
		if got := fmt.Sprintf("%q %v", reply, err); !strings.HasPrefix(got, want) {
			t.Errorf("%q: got %s, want %s", text, got, want)
		}
	}
}

// A reply consists of parts of its text.
func FuzzReadReply(f *testing.F) {
	f.Add("*2\r\n$1\r\na\r\n+b\r\n")
	f.Add("\n")
	f.Fuzz(func(t *testing.T, text string) {
		reply, _ := readReply(bufio.NewReader(strings.NewReader(text)))
		for _, value := range reply {
			if !strings.Contains(text, value) {
				t.Errorf("%q is read as %q", text, reply)
			}
		}
	})
}

func TestWatchGivesUpOnASilentNode(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		near, far := net.Pipe()
		defer far.Close()
		p := Process{Dial: func(context.Context, string, string) (net.Conn, error) { return near, nil }}
		start := time.Now()
		runIn(t.Context(), p, "cluster", "watch", "--addr", "n1:1").expect(t, 1, "", "n1:1: context deadline exceeded")
		if waited := time.Since(start); waited != 3*time.Second {
			t.Errorf("it waited %s", waited)
		}
	})
}
