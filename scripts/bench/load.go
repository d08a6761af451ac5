package main

import (
	"bufio"
	"bytes"
	"context"
	"fmt"
	"math/rand/v2"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

const connections = 50

// anyKey marks where a command has its 16-byte key. Each request replaces the last keyDigits digits.
const (
	anyKey     = "key:000000000000"
	keyDigits  = 12
	markDigits = 6 // see template
)

// keyName returns the key with the given number.
func keyName(key int) string { return fmt.Sprintf("key:%0*d", keyDigits, key) }

// template is an encoded command, usually with anyKey. Each # in it becomes a digit of the key, from the last one on. So a
// key's limit, team or address is always the same, and differs from that of most other keys.
type template struct {
	text   []byte
	keyEnd int
	marks  []int // the places of #, from the last to the first
}

func newTemplate(command []string) template {
	text := appendCommand(nil, command)
	t := template{text: text, keyEnd: bytes.Index(text, []byte(anyKey)) + len(anyKey)}
	for i, c := range slices.Backward(text) {
		if c == '#' {
			t.marks = append(t.marks, i)
		}
	}
	return t
}

// append appends the command for the key with the given number.
func (t template) append(b []byte, key int) []byte {
	b = append(b, t.text...)
	text := b[len(b)-len(t.text):]
	if t.keyEnd < len(anyKey) {
		return b // it has no key
	}
	for i := 1; i <= keyDigits && key > 0; i, key = i+1, key/10 {
		text[t.keyEnd-i] = '0' + byte(key%10)
	}
	for i, at := range t.marks {
		text[at] = text[t.keyEnd-1-i%markDigits]
	}
	return b
}

// A source appends one request to b. conn is the number of the connection, below connections.
// Different connections call it concurrently.
type source func(b []byte, conn int) []byte

// randomKeys returns a source that chooses uniformly from the first n keys.
func randomKeys(command []string, n int) source {
	t := newTemplate(command)
	return func(b []byte, _ int) []byte { return t.append(b, rand.IntN(n)) }
}

// distinctKeys returns a source that counts up from key 0, so it never repeats a key.
func distinctKeys(command []string) source {
	t := newTemplate(command)
	var used atomic.Int64
	return func(b []byte, _ int) []byte { return t.append(b, int(used.Add(1)-1)) }
}

// listedKeys returns a source that takes the keys in order, and must not be called more often.
func listedKeys(command []string, keys []int) source {
	t := newTemplate(command)
	var used atomic.Int64
	return func(b []byte, _ int) []byte { return t.append(b, keys[used.Add(1)-1]) }
}

// load describes the traffic of 50 connections. Each sends a pipeline and waits for its replies.
type load struct {
	source   source
	pipeline int
	requests int           // the load ends after this many requests; 0 to use duration
	duration time.Duration // the load ends after this time, if requests is 0
	rate     int           // requests per second; 0 for as many as possible
}

// run sends the load, with the connections spread over the servers, and returns the number of
// requests. It fails unless every reply matches want.
func (l load) run(ctx context.Context, servers []*process, want []string) (requests int, err error) {
	ctx, fail := context.WithCancelCause(ctx)
	defer fail(nil) // also closes the connections
	conns := make([]net.Conn, connections)
	for i := range conns {
		if conns[i], _, err = dial(ctx, servers[i%len(servers)].addr); err != nil {
			return 0, err
		}
	}
	s := sender{load: l, want: want, began: time.Now()}
	var wg sync.WaitGroup
	for i, conn := range conns {
		wg.Go(func() {
			if err := s.send(ctx, conn, i); err != nil {
				fail(err)
			}
		})
	}
	wg.Wait()
	return int(s.answered.Load()), context.Cause(ctx)
}

// sender holds what the connections of a running load share.
type sender struct {
	load
	want              []string
	began             time.Time
	claimed, answered atomic.Int64 // numbers of requests
}

// send sends pipelines on one connection until the load ends.
func (s *sender) send(ctx context.Context, conn net.Conn, number int) error {
	replies := bufio.NewReaderSize(conn, 16<<10)
	var batch []byte
	for {
		n, err := s.claim(ctx)
		if n <= 0 || err != nil {
			return err
		}
		batch = batch[:0]
		for range n {
			batch = s.source(batch, number)
		}
		if _, err := conn.Write(batch); err != nil {
			return err
		}
		for range n {
			if err := expectReply(replies, s.want); err != nil {
				return err
			}
		}
		s.answered.Add(int64(n))
	}
}

// claim waits until the next pipeline is due and returns its length, which is at most 0 if the load
// has ended.
func (s *sender) claim(ctx context.Context) (int, error) {
	if s.requests == 0 {
		if time.Since(s.began) >= s.duration {
			return 0, nil
		}
		return s.pipeline, nil
	}
	first := int(s.claimed.Add(int64(s.pipeline))) - s.pipeline
	n := min(s.pipeline, s.requests-first)
	if n <= 0 || s.rate == 0 {
		return n, nil
	}
	due := s.began.Add(time.Duration(first) * time.Second / time.Duration(s.rate))
	return n, wait(ctx, time.Until(due))
}

// expectReply reads one reply, whose lines must begin with the strings in want. Otherwise an error
// or a denial, which costs the server less, could pass as a decision.
func expectReply(r *bufio.Reader, want []string) error {
	for i, prefix := range want {
		line, err := r.ReadSlice('\n')
		if err != nil {
			return err
		}
		if len(line) < len(prefix) || string(line[:len(prefix)]) != prefix {
			return fmt.Errorf("a request failed or was denied (too few keys cause denials): line %d of its reply is %q, want %q", i+1, line, prefix)
		}
	}
	return nil
}

// wait sleeps for d, or returns an error if ctx ends first.
func wait(ctx context.Context, d time.Duration) error {
	select {
	case <-ctx.Done():
		return ctx.Err()
	case <-time.After(d):
		return nil
	}
}
