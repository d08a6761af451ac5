package wire

import "encoding/binary"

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
