package rangeset

import (
	"encoding/base64"
	"encoding/binary"
	"errors"
	"hash/crc32"
	"iter"
	"math"
	"net/netip"
	"slices"
	"strings"

	"github.com/rlserver/rlserver/internal/base/wire"
	"github.com/rlserver/rlserver/internal/base/yield"
)

// List holds sorted ranges in the encoding of policy/DESIGN.md. A damaged list ends before its first bad range.
type List struct {
	count int
	data  []byte
}

// firstOfIPv6 is the code for the prefix length 0 of IPv6. Lower codes are lengths of IPv4.
const firstOfIPv6 = 33

// NewList sorts ranges in place, and drops those that repeat.
func NewList(ranges []Range) List {
	var p pace
	slices.SortFunc(ranges, func(a, b Range) int {
		p.step()
		return a.compare(&b)
	})
	var e encoder
	for i := range ranges {
		p.step()
		if i == 0 || precedes(&ranges[i-1], &ranges[i]) {
			e.add(&ranges[i])
		}
	}
	return e.list
}

// Parse returns the list of those texts that parse accepts.
func Parse(texts []string, parse func(string) (netip.Prefix, bool)) List {
	ranges := make([]Range, 0, len(texts))
	var p pace
	for _, text := range texts {
		p.step()
		if network, ok := parse(text); ok {
			ranges = append(ranges, Of(network))
		}
	}
	return NewList(ranges)
}

// Len returns the number of ranges.
func (l List) Len() int { return l.count }

// Set decodes the ranges.
func (l List) Set() *Set { return (*Set)(nil).Apply(Delta{Added: l}) }

// All iterates over the ranges in their order.
func (l List) All() iter.Seq[netip.Prefix] {
	return func(yield func(netip.Prefix) bool) { l.cursor().each(yield) }
}

func (l List) append(b []byte) []byte {
	return wire.AppendBytes(binary.AppendUvarint(b, uint64(l.count)), l.data)
}

func readList(r *wire.Reader) List { return List{int(r.AtMost(math.MaxInt32)), r.Bytes()} }

type encoder struct {
	list List
	high uint64 // of the last range
}

func (e *encoder) add(r *Range) {
	b := e.list.data
	if cap(b)-len(b) <= 2*binary.MaxVarintLen64 {
		b = slices.Grow(b, 2*len(b)) // append would copy a long list dozens of times
	}
	b = append(b, r.family*firstOfIPv6+r.length)
	if step := r.high - e.high; r.family == 0 {
		b = binary.AppendUvarint(b, step>>32)
	} else {
		b = binary.AppendUvarint(binary.AppendUvarint(b, step), r.low)
	}
	e.list = List{e.list.count + 1, b}
	e.high = r.high
}

func (l List) cursor() *cursor {
	in := wire.NewReader(l.data)
	page := make([]Range, 0, pageSize)
	var last Range
	read := 0
	return &cursor{nextPage: func() []Range {
		page = page[:0]
		for ; len(page) < pageSize && read < l.count; read++ {
			r := readRange(&in, last.high)
			in.Require(r.length <= 128 && r.contains(&r) && (read == 0 || precedes(&last, &r)))
			if in.Err() != nil {
				break
			}
			last = r
			page = append(page, r)
		}
		return page
	}}
}

func readRange(in *wire.Reader, lastHigh uint64) Range {
	code, step := in.Byte(), in.Uvarint()
	if code < firstOfIPv6 {
		return Range{high: lastHigh + step<<32, length: code}
	}
	return Range{high: lastHigh + step, low: in.Uvarint(), length: code - firstOfIPv6, family: 1}
}

// TextPrefix begins the text of a list.
const TextPrefix = "packed:"

// textStep is how many bytes are converted between two yields. Base64 needs a multiple of 3 and of 4.
const textStep = 12 << 10

// Text returns the list as one printable word.
func (l List) Text() string {
	b := l.append(nil)
	b = binary.BigEndian.AppendUint32(b, crc32.ChecksumIEEE(b))
	text := append(make([]byte, 0, len(TextPrefix)+base64.RawStdEncoding.EncodedLen(len(b))), TextPrefix...)
	var slice yield.Slice
	for part := range slices.Chunk(b, textStep) {
		text = base64.RawStdEncoding.AppendEncode(text, part)
		slice.Check()
	}
	return string(text)
}

var errDamaged = errors.New("the packed list is damaged or cut off; load it again from its file")

// ParseText decodes and checks the output of Text.
func ParseText(text string) (_ List, err error) {
	b := make([]byte, 0, base64.RawStdEncoding.DecodedLen(len(text)))
	var slice yield.Slice
	for part := range slices.Chunk([]byte(strings.TrimPrefix(text, TextPrefix)), textStep) {
		if b, err = base64.RawStdEncoding.AppendDecode(b, part); err != nil {
			return List{}, errDamaged
		}
		slice.Check()
	}
	end := len(b) - crc32.Size
	if end < 0 || crc32.ChecksumIEEE(b[:end]) != binary.BigEndian.Uint32(b[end:]) {
		return List{}, errDamaged
	}
	in := wire.NewReader(b[:end])
	l, valid := readList(&in), 0
	for c := l.cursor(); c.peek() != nil; c.advance() {
		valid++
	}
	if in.End() != nil || valid != l.count {
		return List{}, errDamaged
	}
	return l, nil
}
