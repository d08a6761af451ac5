package bus

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
)

// A frame consists of the length of the rest (4 bytes), a call id (4 bytes), a kind (1 byte) and
// the payload. Integers are big-endian. Requests and replies travel in opposite directions, so
// their kinds are numbered independently.
const (
	lengthBytes = 4
	headBytes   = 4 + 1 // size of the call id and the kind
	kindOffset  = lengthBytes + 4
)

// Kinds of reply frames.
const (
	answerReply     = 1
	answerRefused   = 2 // the call was not executed; the payload is the reason
	answerHold      = 3 // resets the call's timeout; the payload is a uint32 of milliseconds
	answerWithdrawn = 4 // the server discarded its reply (too long, or Condition false); ignore payload
)

// errFrame means that the peer sent a malformed frame or exceeded MaxFrame. It ends the connection.
var errFrame = errors.New("bus: malformed frame")

type frame struct {
	id      uint32
	kind    byte
	payload []byte
}

func appendFrame(b []byte, f frame) []byte {
	b = binary.BigEndian.AppendUint32(b, uint32(headBytes+len(f.payload)))
	b = binary.BigEndian.AppendUint32(b, f.id)
	return append(append(b, f.kind), f.payload...)
}

// A frameReader's buffer starts at readSize bytes, the size of one TLS record, and grows as a
// larger frame arrives. A grown buffer of up to keptSize bytes is reused while frames stay large,
// because a replica receives many large frames in a row.
const (
	readSize = 16 << 10
	keptSize = 1 << 20
)

// frameReader splits a byte stream into frames with payloads of at most maxPayload bytes.
type frameReader struct {
	r          io.Reader
	maxPayload int
	buf        []byte
	start, end int // buf[start:end] has been read but not yet returned
	last       int // size of the most recently returned frame, in bytes
}

func newFrameReader(r io.Reader, maxPayload int) *frameReader {
	return &frameReader{r: r, maxPayload: maxPayload, buf: make([]byte, readSize)}
}

// next returns the next frame, whose payload is valid until next is called again. It returns io.EOF
// if the stream ends between frames, and io.ErrUnexpectedEOF if it ends inside a frame.
func (f *frameReader) next() (frame, error) {
	for {
		size, err := f.size()
		if err != nil {
			return frame{}, err
		}
		if size > 0 && f.end-f.start >= size {
			b := f.buf[f.start : f.start+size]
			f.start, f.last = f.start+size, size
			return frame{
				id:      binary.BigEndian.Uint32(b[lengthBytes:]),
				kind:    b[kindOffset],
				payload: b[lengthBytes+headBytes:],
			}, nil
		}
		if err := f.fill(); err != nil {
			return frame{}, err
		}
	}
}

// ready reports whether next can return without reading from the connection.
func (f *frameReader) ready() bool {
	size, err := f.size()
	return err != nil || size > 0 && f.end-f.start >= size
}

// size returns the total size of the next frame, or 0 if its length prefix has not arrived yet.
func (f *frameReader) size() (int, error) {
	if f.end-f.start < lengthBytes {
		return 0, nil
	}
	n := int64(binary.BigEndian.Uint32(f.buf[f.start:]))
	if n < headBytes || n > int64(headBytes+f.maxPayload) {
		return 0, fmt.Errorf("%w: %d bytes, must be %d to %d", errFrame, n, headBytes, headBytes+f.maxPayload)
	}
	return lengthBytes + int(n), nil
}

// fill appends the result of one read to the buffer, which it first compacts or resizes if needed.
func (f *frameReader) fill() error {
	switch {
	case f.start == f.end:
		f.start, f.end = 0, 0
		if len(f.buf) > readSize && (f.last <= readSize || len(f.buf) > keptSize) {
			f.buf = make([]byte, readSize)
		}
	case f.end < len(f.buf):
	case f.start > 0:
		f.end = copy(f.buf, f.buf[f.start:f.end])
		f.start = 0
	default:
		f.buf = append(f.buf, make([]byte, len(f.buf))...)
	}
	n, err := f.r.Read(f.buf[f.end:])
	f.end += n
	if n > 0 {
		return nil
	}
	if err == nil {
		err = io.ErrNoProgress
	}
	if errors.Is(err, io.EOF) && f.end > f.start {
		err = io.ErrUnexpectedEOF
	}
	return err
}
