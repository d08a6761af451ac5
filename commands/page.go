package commands

import (
	"strings"

	"github.com/rlserver/rlserver/internal/base/glob"
)

// page is one reply of a command that lists policies or records by name.
type page struct {
	from    string       // the first name to examine
	left    int64        // how many more names may be examined
	pattern glob.Pattern // selects the names to list

	begin  int    // the offset of the first element in the session's output
	listed int    // the number of elements written
	next   string // the cursor of the next page
}

const defaultListCount = 100

// cursorMark precedes the name in a cursor. Otherwise the name "0" would look like the end of the list.
const cursorMark = "@"

func pageArgs() []Arg {
	return []Arg{
		{Name: "cursor", Type: typeString, Token: "CURSOR", Optional: true},
		{Name: "pattern", Type: typePattern, Token: "MATCH", Optional: true},
		{Name: "count", Type: typeInteger, Token: "COUNT", Optional: true},
	}
}

// pageHelp explains pageArgs.
func pageHelp() []string {
	return []string{
		"Start without CURSOR. Pass each reply's cursor to the next call, until that cursor is 0.",
		"COUNT is the page size, from 1 to 1000. The default is 100. MATCH filters the entries by name, with a " +
			"pattern such as `api-*`. A filtered page may be empty although more pages follow.",
	}
}

// readPage parses pageArgs.
func (c *Call) readPage() (*page, error) {
	p := &page{left: defaultListCount, pattern: glob.All(), begin: c.W.Len(), next: "0"}
	r := c.reader()
	for r.more() {
		switch r.option("CURSOR", "MATCH", "COUNT") {
		case "CURSOR":
			cursor := string(r.take("CURSOR"))
			if name, marked := strings.CutPrefix(cursor, cursorMark); marked {
				p.from = name
			} else if cursor != "0" {
				r.fail("CURSOR must be 0 or the cursor from the previous reply, got %s", r.quote(r.next-1))
			}
		case "MATCH":
			var err error
			p.pattern, err = glob.Compile(string(r.take("MATCH")))
			r.check(err)
		case "COUNT":
			p.left = r.integer("COUNT", 1, maxScanCount)
		}
	}
	return p, r.end()
}

// examine counts the next name. It returns false if the page is full, so that name begins the next one.
func (p *page) examine(name string) bool {
	if p.left == 0 {
		p.next = cursorMark + name
		return false
	}
	p.left--
	return true
}
