// Package wire reads the fields of binary messages and files: bytes, varints, and byte strings with
// a length prefix. The packages that use it define the formats.
package wire

import (
	"encoding/binary"
	"errors"
	"fmt"
)

var (
	// ErrShort means that the data ends inside a field, or that a varint has more than 64 bits.
	ErrShort = errors.New("unexpected end of data")
	// ErrRange means that a field has a value that its format does not allow.
	ErrRange = errors.New("a number is out of range")

	errPadded = errors.New("a number is not in its shortest form")
)

// AppendBool appends 1 or 0.
func AppendBool(b []byte, value bool) []byte {
	if value {
		return append(b, 1)
	}
	return append(b, 0)
}

// AppendBytes appends value after its length, a uvarint. Reader.Bytes reads it.
func AppendBytes[T ~string | ~[]byte](b []byte, value T) []byte {
	return append(binary.AppendUvarint(b, uint64(len(value))), value...)
}

// Reader reads fields in order. It keeps the first error, and all later reads return zero values,
// so a caller checks once, at the end. The slices that it returns point into its data.
type Reader struct {
	data      []byte
	at        int // the offset of the next field
	err       error
	canonical bool
}

// NewReader returns a Reader of data.
func NewReader(data []byte) Reader { return Reader{data: data} }

// NewCanonicalReader is like NewReader, but the Reader refuses a varint that is not in its shortest
// form, so that each value has one encoding.
func NewCanonicalReader(data []byte) Reader { return Reader{data: data, canonical: true} }

// Len returns the number of unread bytes, which is 0 after an error.
func (r *Reader) Len() int { return len(r.data) - r.at }

// Err returns the first error.
func (r *Reader) Err() error { return r.err }

// End is like Err, but unread bytes are an error too.
func (r *Reader) End() error {
	if r.Len() > 0 {
		r.failTrailing()
	}
	return r.err
}

func (r *Reader) failTrailing() { r.Fail(fmt.Errorf("%d unexpected trailing bytes", r.Len())) }

// Fail stops the reading with err, which must not be nil. An earlier error takes precedence.
func (r *Reader) Fail(err error) {
	if r.err == nil {
		r.err = err
	}
	r.data, r.at = nil, 0
}

// Require fails with ErrRange unless ok is true.
func (r *Reader) Require(ok bool) {
	if !ok {
		r.Fail(ErrRange)
	}
}

// Byte reads one byte.
func (r *Reader) Byte() byte {
	if r.at >= len(r.data) {
		r.Fail(ErrShort)
		return 0
	}
	b := r.data[r.at]
	r.at++
	return b
}

// Take reads n bytes. Appending to them does not overwrite the next field.
func (r *Reader) Take(n int) []byte {
	if uint(n) > uint(r.Len()) {
		r.Fail(ErrShort)
		return nil
	}
	r.at += n
	return r.data[r.at-n : r.at : r.at]
}

// Rest reads all unread bytes.
func (r *Reader) Rest() []byte { return r.Take(r.Len()) }

// Bytes reads what AppendBytes appends.
func (r *Reader) Bytes() []byte { return r.Take(r.Count()) }

// BigEndian64 reads a number of eight bytes, the highest first.
func (r *Reader) BigEndian64() uint64 {
	if b := r.Take(8); b != nil {
		return binary.BigEndian.Uint64(b)
	}
	return 0
}

// LittleEndian64 reads a number of eight bytes, the lowest first.
func (r *Reader) LittleEndian64() uint64 {
	if b := r.Take(8); b != nil {
		return binary.LittleEndian.Uint64(b)
	}
	return 0
}

// Uvarint reads what binary.AppendUvarint appends.
func (r *Reader) Uvarint() uint64 {
	rest := r.data[r.at:]
	if len(rest) > 0 && rest[0] < 0x80 { // most numbers have one byte
		r.at++
		return uint64(rest[0])
	}
	n, size := binary.Uvarint(rest)
	switch {
	case size <= 0:
		r.Fail(ErrShort)
		return 0
	case r.canonical && rest[size-1] == 0:
		r.Fail(errPadded)
		return 0
	}
	r.at += size
	return n
}

// Varint reads what binary.AppendVarint appends: a uvarint with the sign in its lowest bit.
func (r *Reader) Varint() int64 {
	n := r.Uvarint()
	return int64(n>>1) ^ -int64(n&1)
}

// AtMost reads a uvarint, and fails with ErrRange unless it is from 0 to most.
func (r *Reader) AtMost(most int64) int64 {
	n := r.Uvarint()
	if most < 0 || n > uint64(most) {
		r.Fail(ErrRange)
		return 0
	}
	return int64(n)
}

// Count reads the length of a list whose elements have at least one byte. A length above the number
// of unread bytes is ErrShort, so a short message cannot cause a large allocation.
func (r *Reader) Count() int {
	n := r.Uvarint()
	if n > uint64(r.Len()) {
		r.Fail(ErrShort)
		return 0
	}
	return int(n)
}

// AppendList appends the length of list, and then each element, which must take at least one byte.
func AppendList[T any](b []byte, list []T, appendOne func([]byte, T) []byte) []byte {
	b = binary.AppendUvarint(b, uint64(len(list)))
	for _, element := range list {
		b = appendOne(b, element)
	}
	return b
}

// listReader is a *Reader, or a type that embeds one.
type listReader interface {
	Count() int
	Err() error
}

// ReadList reads what AppendList appends. It returns nil for an empty list, and after an error.
func ReadList[R listReader, T any](r R, readOne func(R) T) (list []T) {
	for range r.Count() {
		list = append(list, readOne(r))
		if r.Err() != nil {
			return nil
		}
	}
	return list
}
