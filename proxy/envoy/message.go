package envoy

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"sync/atomic"
	"time"
)

// Sizes of a request, in bytes.
const (
	smallMessage = 64 << 10 // up to here, a request needs no room
	maxMessage   = 4 << 20  // as in envoyproxy/ratelimit
	beginning    = 4 << 10  // must arrive before a request that is announced as large gets room
)

// maxWaiting is the number of requests that may wait for room. Each holds about smallMessage bytes,
// here or in gRPC.
const maxWaiting = 512

var (
	errTooLarge = errors.New("the request is too large")

	// errExcessive marks a request that the server cannot afford to decide. It is answered with
	// OVER_LIMIT, because visitors can enlarge requests, and Envoy lets them pass after an error.
	errExcessive = errors.New("the request is excessive")
)

func tooLarge(limit int64) error {
	return fmt.Errorf("%w: at most %d bytes are allowed", errTooLarge, limit)
}

// room bounds the memory of large requests, over all connections and both transports. Each class of
// sizes has its own places, so that slow requests never delay much smaller ones.
type room struct {
	classes []sizeClass // by ascending size
	waiting atomic.Int32
}

type sizeClass struct {
	size   int64         // of its largest request
	places chan struct{} // has an element for each request in memory
}

// newRoom returns a room for 64 MiB of requests.
func newRoom() *room {
	return &room{classes: []sizeClass{
		{256 << 10, make(chan struct{}, 64)},
		{1 << 20, make(chan struct{}, 16)},
		{maxMessage, make(chan struct{}, 8)},
	}}
}

// enter takes a place for a request of at most maxMessage bytes. The caller gives it back by
// receiving from the result. enter returns errExcessive if it finds none within patience.
func (r *room) enter(ctx context.Context, size int64, patience time.Duration) (<-chan struct{}, error) {
	class := 0
	for size > r.classes[class].size {
		class++
	}
	places := r.classes[class].places
	select {
	case places <- struct{}{}:
		return places, nil
	default:
	}
	defer r.waiting.Add(-1)
	if r.waiting.Add(1) > maxWaiting {
		return nil, errExcessive
	}
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	select {
	case places <- struct{}{}:
		return places, nil
	case <-ctx.Done():
		return nil, errExcessive
	}
}

// message holds the bytes of a request. Keep it until the request is answered, because its place
// also stands for the decoded request.
type message struct {
	bytes.Buffer

	limited io.LimitedReader
	place   <-chan struct{} // nil for a small message
}

// newMessage returns an empty message, which the caller must release.
func (s *Server) newMessage() *message { return s.messages.Get().(*message) }

func (s *Server) release(m *message) {
	if m.place != nil {
		<-m.place
	} else if m.Cap() <= smallMessage {
		m.Reset()
		s.messages.Put(m)
	}
}

// read reads body into m. size is the length that the client has announced, or -1. A large request
// takes its place only once its beginning has arrived, so an announcement alone holds nothing.
func (s *Server) read(ctx context.Context, m *message, body io.Reader, size int64) (err error) {
	if size > maxMessage {
		return tooLarge(maxMessage)
	}
	free := smallMessage
	if size > smallMessage {
		free = beginning
	}
	if err := m.fill(body, free+1); err != nil || m.Len() <= free {
		return err
	}
	if size < 0 {
		size = maxMessage
	}
	if m.place, err = s.room.enter(ctx, size, s.patience(ctx)); err != nil {
		return err
	}
	m.Grow(int(size) - m.Len() + bytes.MinRead)
	if err := m.fill(body, maxMessage+1); err != nil || m.Len() <= maxMessage {
		return err
	}
	return tooLarge(maxMessage)
}

// fill reads until body ends or m has size bytes.
func (m *message) fill(body io.Reader, size int) error {
	m.limited = io.LimitedReader{R: body, N: int64(size - m.Len())}
	_, err := m.ReadFrom(&m.limited)
	m.limited.R = nil
	return err
}

// patience returns how long a request may wait for room: half of the time that it has.
func (s *Server) patience(ctx context.Context) time.Duration {
	left := s.cfg.CommandTimeout()
	if deadline, ok := ctx.Deadline(); ok {
		left = min(left, time.Until(deadline)) //nolint:forbidigo // contexts run on the process's clock
	}
	return left / 2
}
