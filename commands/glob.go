package commands

// maxPattern is the maximum length of a glob in bytes, and maxPatterns is the maximum number of
// globs in one command. Together they bound the time for matching.
const (
	maxPattern  = 512
	maxPatterns = 32
)

// globSpecial holds the bytes that do not stand for themselves in a glob.
const globSpecial = `*?[\`

// globPattern is a compiled Redis glob. * matches any bytes, ? matches one byte, and [abc], [a-z]
// or [^a] match one byte of a set. \ escapes the next byte. An unclosed set extends to the end of
// the pattern.
type globPattern struct {
	elements []globElement
}

// globElement matches one byte of set. If any is true, it matches any number of bytes.
type globElement struct {
	any bool
	set [4]uint64 // a bit for each byte that matches
}

func (e *globElement) add(c byte)          { e.set[c/64] |= 1 << (c % 64) }
func (e *globElement) matches(c byte) bool { return e.set[c/64]&(1<<(c%64)) != 0 }
func (e *globElement) addRange(lo, hi byte) {
	for c := int(lo); c <= int(hi); c++ {
		e.add(byte(c))
	}
}

// compileGlob reads a pattern of at most maxPattern bytes.
func compileGlob(pattern string) (g globPattern, err error) {
	if len(pattern) > maxPattern {
		return g, errorf("a pattern has at most %d bytes, got %d", maxPattern, len(pattern))
	}
	for i := 0; i < len(pattern); {
		var e globElement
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
func (e *globElement) readSet(pattern string) (width int) {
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

// matches reports whether text matches the pattern. It takes O(elements × bytes) time at worst.
func (g *globPattern) matches(text []byte) bool {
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
