package accesslog

import (
	"bytes"
	"regexp"
	"strings"
)

const maxWrappers = 4 // around one line

var wrapperPattern = makeWrapperPattern()

func makeWrapperPattern() *regexp.Regexp {
	const (
		iso   = `\d{4}-\d\d-\d\dT[\d:.]+(?:Z|[+-][\d:]+)`
		day   = `\pL{3} +\d\d? \d\d:[\d:.]+`
		tag   = `(?:[\w.:-]+ )?[\w./@-]+(?:\[\d+\])?:` // with the host
		data  = `(?:\[[^ \]]+(?: [^ =]+="(?:[^"\\]|\\.)*")*\])+`
		color = `(?:\x1b\[[\d;]*[mK])*`
	)
	prefixes := []string{
		iso + ` std(?:out|err) [FP]`,                       // CRI
		`(?:<\d+>)?(?:` + day + `|` + iso + `) ` + tag,     // RFC 3164, rsyslog and journalctl
		`(?:\d+ )?<\d+>1 (?:[^ ,]+ ){5}(?:-|` + data + `)`, // RFC 5424
		`[\w./-]+\[\d+\]:`,                                 // syslog's tag alone
		iso,                                                // docker logs -t and kubectl logs --timestamps
		`\[pod/[\w./-]+\]`,                                 // kubectl logs --prefix
		color + `[\d_-]*[A-Za-z][\w.@-]* +\|` + color,      // Compose
	}
	return regexp.MustCompile(`^(?:` + strings.Join(prefixes, "|") + `)(?: +|$)` + color + `\x{feff}?`)
}

// cutWrapper removes one prefix that a collector of logs has added.
func cutWrapper(line string) (rest string, found bool) {
	// The pattern is slow, and most lines have none of its signs.
	first, rest, _ := strings.Cut(line, " ")
	if len(first) > len("65535") && !strings.ContainsAny(first, "T<[") && !strings.HasPrefix(rest, "|") &&
		!strings.HasPrefix(rest, " ") {
		return line, false
	}
	prefix := wrapperPattern.FindString(line)
	return line[len(prefix):], prefix != ""
}

// piece is a line that a container has written, or a part of a long one.
type piece struct {
	text    []byte
	stream  string
	partial bool
	place   Place
}

// cutCRI reads a line of Kubernetes' files: time stream P|F text.
func cutCRI(line []byte) (_ piece, found bool) {
	stamp, rest, _ := bytes.Cut(line, []byte(" "))
	stream, rest, _ := bytes.Cut(rest, []byte(" "))
	if string(stream) != "stdout" && string(stream) != "stderr" || parseTime(string(stamp)).IsZero() {
		return piece{}, false
	}
	tag, text, _ := bytes.Cut(bytes.TrimSuffix(rest, []byte("\r")), []byte(" "))
	partial := string(tag) == "P"
	return piece{text: text, stream: string(stream), partial: partial}, partial || string(tag) == "F"
}

// cutDocker reads a line of Docker's json-file. Collectors may remove line ends, or add the request's fields.
func (f *fileReader) cutDocker(line []byte) (_ piece, found bool) {
	const pieceSize = 16 << 10
	if line = bytes.TrimSpace(line); !bytes.HasPrefix(line, []byte("{")) || !bytes.Contains(line, []byte(`"log"`)) {
		return piece{}, false
	}
	v := f.values
	f.reset()
	if f.json.parse(line) != nil || v[roleLog] == "" || v[roleRequest]+v[roleURI] != "" {
		return piece{}, false
	}
	if f.logFormat != nil && v[roleStream] == "" { // the format itself may have a field "log"
		return piece{}, false
	}
	ends := strings.HasSuffix(v[roleLog], "\n")
	f.lineEnds = f.lineEnds || ends
	partial := !ends && (f.lineEnds || len(v[roleLog]) >= pieceSize)
	return piece{text: []byte(v[roleLog]), stream: v[roleStream], partial: partial}, true
}

// readPiece joins the parts of a container's line, each stream by itself, and reads the line when it is whole.
func (f *fileReader) readPiece(line []byte, place Place) {
	line = bytes.TrimPrefix(line, []byte("\ufeff"))
	next, found := f.cutDocker(line)
	if !found && !f.bare {
		next, found = cutCRI(line)
	}
	if !found {
		f.bare = f.readLine(line, place) || f.bare
		return
	}
	held := &f.held[0]
	if next.stream == "stderr" {
		held = &f.held[1]
	}
	if !held.partial {
		*held = piece{text: held.text[:0], place: place}
	}
	held.text = append(held.text, next.text[:min(len(next.text), maxLine-len(held.text))]...)
	if held.partial = next.partial; !held.partial {
		f.readLine(held.text, held.place)
	}
}
