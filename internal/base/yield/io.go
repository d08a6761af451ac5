package yield

import (
	"errors"
	"io"
	"slices"
)

// stepBytes is about what a socket or a hash takes in one time slice.
const stepBytes = 16 << 10

// Write writes b to w in steps, between which it yields.
func Write(w io.Writer, b []byte) (written int, err error) {
	var slice Slice
	for step := range slices.Chunk(b, stepBytes) {
		slice.Check()
		n, err := w.Write(step)
		if written += n; err != nil {
			return written, err
		}
	}
	return written, nil
}

// ReadAll is io.ReadAll in steps, between which it yields. It begins with room for expected bytes.
func ReadAll(r io.Reader, expected int) ([]byte, error) {
	var slice Slice
	for b := make([]byte, 0, expected+1); ; slice.Check() {
		b = slices.Grow(b, 1)
		n, err := r.Read(b[len(b):min(len(b)+stepBytes, cap(b))])
		b = b[:len(b)+n]
		if errors.Is(err, io.EOF) {
			return b, nil
		}
		if err != nil {
			return b, err
		}
	}
}
