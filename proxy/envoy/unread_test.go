package envoy

import (
	"bytes"
	"errors"
	"slices"
	"testing"
	"time"

	"golang.org/x/net/http2"
)

func TestUnreadAnswers(t *testing.T) {
	in, out := bytes.NewBufferString(http2.ClientPreface), new(bytes.Buffer)
	client, server := http2.NewFramer(in, nil), http2.NewFramer(out, nil)
	headers := func(stream uint32, end bool) error {
		return server.WriteHeaders(http2.HeadersFrameParam{StreamID: stream, BlockFragment: []byte("abc"), EndStream: end})
	}
	cancel := func(stream uint32) error { return client.WriteRSTStream(stream, http2.ErrCodeCancel) }
	// Only stream 1 is both answered and canceled.
	if err := errors.Join(
		server.WriteSettingsAck(), headers(1, false), server.WriteData(1, false, make([]byte, 300)), headers(1, true),
		headers(3, false), headers(5, true),
		client.WriteSettings(), client.WriteData(5, true, make([]byte, 300)), cancel(3), cancel(5+2*maxStreams), cancel(1), cancel(1),
	); err != nil {
		t.Fatal(err)
	}
	for size := 1; size <= in.Len(); size++ {
		u, sent := newUnreadAnswers(), time.UnixMilli(1<<32-1)
		for part := range slices.Chunk(out.Bytes(), size) {
			u.sent(part, sent)
		}
		var ages []time.Duration
		for part := range slices.Chunk(in.Bytes(), size) {
			u.received(part, sent.Add(time.Second), func(age time.Duration) { ages = append(ages, age) })
		}
		if !slices.Equal(ages, []time.Duration{time.Second}) {
			t.Fatalf("in parts of %d bytes: got %v, want one answer that is a second old", size, ages)
		}
	}
}
