package envoy

import (
	"encoding/binary"
	"sync/atomic"
	"time"

	"golang.org/x/net/http2"
)

// unreadAnswers notices calls that a client cancels after their answer was sent. A busy Envoy does that when it
// misses its own timeout, and gRPC tells nobody.
type unreadAnswers struct {
	in, out  frameHeaders
	answered [maxStreams]atomic.Uint64 // a stream's ID in the upper half, and the millisecond of its end in the lower
}

func newUnreadAnswers() *unreadAnswers {
	return &unreadAnswers{in: frameHeaders{skip: len(http2.ClientPreface)}}
}

// entry returns the place of a stream. A client's streams have odd IDs.
func (u *unreadAnswers) entry(stream uint32) *atomic.Uint64 { return &u.answered[stream/2%maxStreams] }

// sent takes all bytes that go to the client.
func (u *unreadAnswers) sent(b []byte, now time.Time) {
	u.out.scan(b, func(f http2.FrameHeader) {
		if f.Type == http2.FrameHeaders && f.Flags.Has(http2.FlagHeadersEndStream) {
			u.entry(f.StreamID).Store(uint64(f.StreamID)<<32 | uint64(uint32(now.UnixMilli())))
		}
	})
}

// received takes all bytes from the client. It calls unread with the age of each answer whose call they cancel.
func (u *unreadAnswers) received(b []byte, now time.Time, unread func(age time.Duration)) {
	u.in.scan(b, func(f http2.FrameHeader) {
		if f.Type != http2.FrameRSTStream {
			return
		}
		entry := u.entry(f.StreamID)
		if found := entry.Load(); uint32(found>>32) == f.StreamID && entry.CompareAndSwap(found, 0) {
			unread(time.Duration(uint32(now.UnixMilli())-uint32(found)) * time.Millisecond)
		}
	})
}

// frameHeaders finds the headers of the frames in one direction of an HTTP/2 connection.
type frameHeaders struct {
	skip   int // bytes before the next header
	header [9]byte
	filled int // bytes of header
}

func (h *frameHeaders) scan(b []byte, found func(http2.FrameHeader)) {
	for len(b) > h.skip {
		n := copy(h.header[h.filled:], b[h.skip:])
		b = b[h.skip+n:]
		h.skip = 0
		if h.filled += n; h.filled == len(h.header) {
			h.filled = 0
			h.skip = int(binary.BigEndian.Uint32(h.header[:]) >> 8)
			found(http2.FrameHeader{
				Type: http2.FrameType(h.header[3]), Flags: http2.Flags(h.header[4]), StreamID: binary.BigEndian.Uint32(h.header[5:]),
			})
		}
	}
	h.skip -= len(b)
}
