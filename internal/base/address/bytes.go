package address

import (
	"net/netip"
	"unsafe"
)

// ParseBytes is Parse without a copy of text.
func ParseBytes(text []byte) (netip.Addr, bool) { return Parse(borrow(text)) }

// ParseRangeBytes is ParseRange without a copy of text.
func ParseRangeBytes(text []byte) (netip.Prefix, bool) { return ParseRange(borrow(text)) }

// SpellsBytes is Spells without a copy of client.
func SpellsBytes(client []byte, addr netip.Addr) bool { return Spells(borrow(client), addr) }

// borrow returns text as a string that shares its memory. Package netip parses only strings, and a
// copy would be an allocation for each request.
func borrow(text []byte) string {
	return unsafe.String(unsafe.SliceData(text), len(text)) //nolint:gosec // no result of the parsers refers to their input
}
