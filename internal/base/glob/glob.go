// Package glob matches the patterns of Redis.
package glob

import "fmt"

// maxPattern is the maximum length of a glob in bytes. It bounds the time for matching.
const maxPattern = 512

// Special holds the bytes that do not stand for themselves in a glob.
const Special = `*?[\`

// Pattern is a compiled Redis glob. * matches any bytes, ? matches one byte, and [abc], [a-z]
// or [^a] match one byte of a set. \ escapes the next byte. An unclosed set extends to the end of
// the pattern.
type Pattern struct {
	elements []element
}

// All returns the pattern *.
func All() Pattern { return Pattern{[]element{{any: true}}} }

// element matches one byte of set. If any is true, it matches any number of bytes.
type element struct {
	any bool
	set [4]uint64 // a bit for each byte that matches
}

func (e *element) add(c byte)          { e.set[c/64] |= 1 << (c % 64) }
func (e *element) matches(c byte) bool { return e.set[c/64]&(1<<(c%64)) != 0 }
func (e *element) addRange(lo, hi byte) {
	for c := int(lo); c <= int(hi); c++ {
		e.add(byte(c))
	}
}

// Compile reads a pattern of at most maxPattern bytes.
func Compile(pattern string) (g Pattern, err error) {
	if len(pattern) > maxPattern {
		return g, fmt.Errorf("a pattern has at most %d bytes, got %d", maxPattern, len(pattern))
	}
	for i := 0; i < len(pattern); {
		var e element
		width := 1
		switch c := pattern[i]; {
		case c == '*':
			e.any = true
			if n := len(g.elements); n > 0 && g.elements[n-1].any {
				i++
				continue
			}
		case c == '?':
			e.addRange(0, 255)
		case c == '[':
			width = e.readSet(pattern[i:])
		case c == '\\' && i+1 < len(pattern):
			e.add(pattern[i+1])
			width = 2
		default:
			e.add(c)
		}
		g.elements = append(g.elements, e)
		i += width
	}
	return g, nil
}

// readSet parses the [...] at the start of pattern into e, and returns its length in bytes.
func (e *element) readSet(pattern string) (width int) {
	i := 1
	negated := i < len(pattern) && pattern[i] == '^'
	if negated {
		i++
	}
	for i < len(pattern) && pattern[i] != ']' {
		switch {
		case pattern[i] == '\\' && i+1 < len(pattern):
			i++
			e.add(pattern[i])
		case i+2 < len(pattern) && pattern[i+1] == '-':
			e.addRange(min(pattern[i], pattern[i+2]), max(pattern[i], pattern[i+2]))
			i += 2
		default:
			e.add(pattern[i])
		}
		i++
	}
	if negated {
		for w := range e.set {
			e.set[w] = ^e.set[w]
		}
	}
	return min(i+1, len(pattern))
}

// Matches reports whether text matches the pattern. It takes O(elements × bytes) time at worst.
func (g *Pattern) Matches(text []byte) bool {
	p, t := 0, 0
	star, resume := -1, 0 // the index of the last *, and the current end of its match in text
	for t < len(text) {
		switch {
		case p < len(g.elements) && g.elements[p].any:
			star, resume = p, t
			p++
		case p < len(g.elements) && g.elements[p].matches(text[t]):
			p++
			t++
		case star < 0:
			return false
		default:
			resume++
			p, t = star+1, resume
		}
	}
	for p < len(g.elements) && g.elements[p].any {
		p++
	}
	return p == len(g.elements)
}
