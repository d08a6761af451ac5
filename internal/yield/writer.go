package yield

import (
	"io"
	"slices"
)

// writeStep is about what a socket or a hash takes in one time slice.
const writeStep = 16 << 10

// Write writes b to w in steps, between which it yields.
func Write(w io.Writer, b []byte) (written int, err error) {
	var slice Slice
	for step := range slices.Chunk(b, writeStep) {
		slice.Check()
		n, err := w.Write(step)
		if written += n; err != nil {
			return written, err
		}
	}
	return written, nil
}
