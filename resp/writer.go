package resp

import (
	"encoding/binary"
	"strconv"

	"github.com/tidwall/redcon"
)

// Writer encodes replies into a buffer in RESP2 or RESP3. The zero value writes RESP2. A Writer
// never fails, and allocates only when its buffer grows.
type Writer struct {
	buf   []byte
	proto int
}

// Proto returns the RESP version of the replies, 2 or 3.
func (w *Writer) Proto() int {
	if w.proto == 3 {
		return 3
	}
	return 2
}

// Len returns the number of bytes in the buffer.
func (w *Writer) Len() int { return len(w.buf) }

// Truncate discards all but the first n bytes.
func (w *Writer) Truncate(n int) { w.buf = w.buf[:n] }

// Int writes an integer.
func (w *Writer) Int(n int64) { w.number(':', n) }

// Bulk writes a binary-safe string.
func (w *Writer) Bulk(b []byte) { w.buf = redcon.AppendBulk(w.buf, b) }

// BulkString writes a binary-safe string.
func (w *Writer) BulkString(s string) { w.buf = redcon.AppendBulkString(w.buf, s) }

// BulkOrNull writes a binary-safe string, or null if s is empty.
func (w *Writer) BulkOrNull(s string) {
	if s == "" {
		w.Null()
		return
	}
	w.BulkString(s)
}

// Strings writes an array of binary-safe strings.
func (w *Writer) Strings(all ...string) {
	w.Array(len(all))
	for _, s := range all {
		w.BulkString(s)
	}
}

// Flags writes a set of status lines.
func (w *Writer) Flags(flags []string) {
	w.Set(len(flags))
	for _, flag := range flags {
		w.Simple(flag)
	}
}

// Simple writes a status line; line breaks become spaces.
func (w *Writer) Simple(s string) { w.buf = redcon.AppendString(w.buf, s) }

// Error writes an error reply. s must start with an error code such as ERR. Line breaks become
// spaces.
func (w *Writer) Error(s string) { w.buf = redcon.AppendError(w.buf, s) }

// Null writes a null reply, which is a null bulk string in RESP2.
func (w *Writer) Null() { w.null("$-1\r\n") }

// NullArray writes a null reply, which is a null array in RESP2.
func (w *Writer) NullArray() { w.null("*-1\r\n") }

func (w *Writer) null(line string) {
	if w.proto == 3 {
		line = "_\r\n"
	}
	w.buf = append(w.buf, line...)
}

// Double writes a floating-point number. RESP2 encodes it as a bulk string.
func (w *Writer) Double(f float64) {
	const longest = 24 // length of "-1.7976931348623157e+308"
	text := strconv.AppendFloat(make([]byte, 0, longest), f, 'g', -1, 64)
	if w.proto != 3 {
		w.Bulk(text)
		return
	}
	w.buf = append(w.buf, ',')
	w.buf = append(w.buf, text...)
	w.buf = append(w.buf, '\r', '\n')
}

// Array writes the header of an array with n elements.
func (w *Writer) Array(n int) { w.number('*', int64(n)) }

// Map writes the header of a map with the given number of key-value pairs. RESP2 encodes it as a
// flat array.
func (w *Writer) Map(pairs int) { w.aggregate('%', pairs, 2*pairs) }

// Set writes the header of a set with n elements. RESP2 encodes it as an array.
func (w *Writer) Set(n int) { w.aggregate('~', n, n) }

// Push writes the header of an out-of-band message with n elements. RESP2 encodes it as an array.
func (w *Writer) Push(n int) { w.aggregate('>', n, n) }

func (w *Writer) aggregate(kind byte, n, flat int) {
	if w.proto != 3 {
		w.Array(flat)
		return
	}
	w.number(kind, int64(n))
}

// number writes a line with a type byte and a number. The reply to a decision has six such lines,
// so number formats the digits directly in the buffer. That is faster than the append functions of
// package redcon; see BenchmarkIntegers.
func (w *Writer) number(kind byte, n int64) {
	switch {
	case n < 0 || n >= 1e8:
		w.buf = strconv.AppendInt(append(w.buf, kind), n, 10)
		w.buf = append(w.buf, '\r', '\n')
	case n < 10:
		w.buf = append(w.buf, kind, '0'+byte(n), '\r', '\n')
	case n < 100:
		w.buf = append(w.buf, kind, '0'+byte(n)/10, '0'+byte(n)%10, '\r', '\n')
	default:
		// Shift the digits into one word, so that the first ends up in its lowest byte.
		var digits uint64
		count := 0
		for rest := uint32(n); rest > 0; rest /= 10 {
			digits = digits<<8 | uint64('0'+rest%10)
			count++
		}
		line := binary.LittleEndian.AppendUint64(append(w.buf, kind), digits)
		w.buf = append(line[:len(line)-8+count], '\r', '\n')
	}
}

// Verbatim writes text that clients should display unescaped. RESP2 encodes it as a bulk string.
func (w *Writer) Verbatim(s string) {
	if w.proto != 3 {
		w.BulkString(s)
		return
	}
	w.number('=', int64(len(s)+4))
	w.buf = append(w.buf, "txt:"...)
	w.buf = append(w.buf, s...)
	w.buf = append(w.buf, '\r', '\n')
}

// Raw appends bytes that are already RESP-encoded.
func (w *Writer) Raw(b []byte) { w.buf = append(w.buf, b...) }

// From returns the buffer's contents from offset n. The slice is valid until the next write.
func (w *Writer) From(n int) []byte { return w.buf[n:] }

// AppendCommand appends a command to b in the form that a client sends.
func AppendCommand(b []byte, args [][]byte) []byte {
	b = redcon.AppendArray(b, len(args))
	for _, arg := range args {
		b = redcon.AppendBulk(b, arg)
	}
	return b
}
