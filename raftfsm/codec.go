package raftfsm

import (
	"encoding/binary"
	"fmt"
	"math"

	"github.com/rlserver/rlserver/internal/base/wire"
)

// Raft log entries and Raft snapshots encode numbers as uvarints and strings with a length prefix.
// Decoding is strict: truncated input, trailing bytes and overlong uvarints are errors.

func appendNumber(b []byte, n uint64) []byte  { return binary.AppendUvarint(b, n) }
func appendText(b []byte, text string) []byte { return wire.AppendBytes(b, text) }

// decoder reads the values that the append functions encode.
type decoder struct{ wire.Reader }

func newDecoder(b []byte) *decoder { return &decoder{wire.NewCanonicalReader(b)} }

func (d *decoder) text() string { return string(d.Bytes()) }

// time reads Unix nanoseconds.
func (d *decoder) time() int64 { return d.AtMost(math.MaxInt64) }

func (d *decoder) requestID() (id RequestID) {
	copy(id[:], d.Take(len(id)))
	return id
}

func (d *decoder) bool() bool {
	b := d.Byte()
	if b > 1 {
		d.Fail(fmt.Errorf("invalid boolean value %d", b))
	}
	return b == 1
}

// appendOptional encodes a value that may be nil, such as the version that a command requires.
func appendOptional[T any](b []byte, value *T, appendOne func([]byte, T) []byte) []byte {
	if value == nil {
		return wire.AppendBool(b, false)
	}
	return appendOne(wire.AppendBool(b, true), *value)
}

func readOptional[T any](d *decoder, readOne func() T) *T {
	if !d.bool() {
		return nil
	}
	return new(readOne())
}

// readSorted is wire.ReadList for elements whose names must ascend. what names an element in the error.
func readSorted[T any](d *decoder, what string, readOne func(*decoder) T, name func(T) string) []T {
	previous := "" // no name is empty
	return wire.ReadList(d, func(d *decoder) T {
		element := readOne(d)
		if d.Err() != nil {
			return element
		}
		if name(element) <= previous {
			d.Fail(fmt.Errorf("%s %q is out of order", what, name(element)))
		}
		previous = name(element)
		return element
	})
}

// readVersioned returns the reader of an element that follows its version, as in a Raft snapshot.
func readVersioned[T interface{ WithVersion(uint64) T }](readOne func(*decoder) T) func(*decoder) T {
	return func(d *decoder) T {
		version, element := d.Uvarint(), readOne(d)
		if d.Err() != nil {
			return element
		}
		return element.WithVersion(version)
	}
}
