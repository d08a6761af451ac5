// Package respint parses integers as Redis does, in the headers of the protocol and in arguments.
package respint

// Parse parses a decimal int64 like Redis' string2ll. It rejects a plus sign, leading zeros, spaces
// and "-0". n has no meaning unless ok is true.
func Parse(b []byte) (n int64, ok bool) {
	digits := b
	if len(b) > 1 && b[0] == '-' {
		digits = b[1:]
	}
	const maxDigits = 19 // the largest int64 has 19 decimal digits
	if len(digits) == 0 || len(digits) > maxDigits || digits[0] == '0' && len(b) > 1 {
		return 0, false
	}
	var u uint64
	for _, c := range digits {
		if c < '0' || c > '9' {
			return 0, false
		}
		u = u*10 + uint64(c-'0') // 19 digits cannot overflow a uint64
	}
	if len(digits) < len(b) {
		return -int64(u), u <= 1<<63
	}
	return int64(u), u < 1<<63
}
