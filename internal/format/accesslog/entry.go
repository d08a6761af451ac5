package accesslog

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"net/netip"
	"strconv"
	"strings"
	"time"

	"github.com/rlserver/rlserver/internal/base/address"
	"github.com/rlserver/rlserver/internal/request/urlpath"
)

// Entry is one request of a log. A text that the log lacks is empty.
type Entry struct {
	Place

	Time           int64      // Unix nanoseconds
	Address        netip.Addr // the zero Addr only if Named.Client is set
	Method, Target string     // without the query, which no policy sees
	Host           string
	Named          *Named // nil if all its values are empty

	// Restart says that the log has gone back in time, as it does in files that were joined in the wrong
	// order. Otherwise no Time is before that of the previous entry.
	Restart bool

	rewinds bool  // the file goes back in time here
	written int64 // when the line was written: Time, plus the duration if that is the request's start
}

// Named holds the values that are read only from fields that the user has named.
type Named struct {
	Client, APIKey, Tier string
	Attrs                []string // in the order of Fields.Attrs
}

// Place is a line of a file, counted from 1.
type Place struct {
	File string `json:"file"`
	Line int64  `json:"line"`
}

func (p Place) String() string { return fmt.Sprintf("%s:%d", p.File, p.Line) }

// parser reads lines in any of the formats.
type parser struct {
	*record

	trusted  address.Proxies
	json     jsonParser
	namedURI bool // it wins over the request line; a usual field may hold a rewritten path
	usePeer  bool // --trusted, and not the proxy's choice, selects the visitor

	exact, common []format
	logFormat     *layout // if not nil, the only format
	columns       *layout // of the latest #Fields, or nil

	found     []bool // by role: some request had a value in a field with a name
	forwarded bool   // some address came from a trusted proxy
}

func newParser(o *Options) *parser {
	n := len(o.Fields.roleNames())
	r := &record{uses: o.Fields.uses(), values: make([]string, n), ranks: make([]int, n)}
	return &parser{
		record:    r,
		trusted:   address.Proxies{Trusted: o.Trusted},
		json:      jsonParser{record: r},
		exact:     append(exactFormats(), haproxyFormats()...),
		common:    commonFormats(len(o.Trusted) > 0),
		logFormat: o.layout(),
		namedURI:  o.Fields.has(roleURI),
		usePeer:   len(o.Trusted) > 0 && !o.Fields.has(roleAddress),
		found:     make([]bool, n),
	}
}

// parse reads a line that is not empty. The entry shares no memory with it.
func (p *parser) parse(line []byte) (*Entry, error) {
	p.reset()
	var syntaxErr error
	if line[0] == '{' && p.logFormat == nil {
		syntaxErr = p.json.parse(line)
	} else {
		syntaxErr = p.readText(string(line))
	}
	e, err := p.entry()
	if err != nil {
		return nil, cmp.Or(syntaxErr, err)
	}
	for r, rank := range p.ranks {
		p.found[r] = p.found[r] || rank > 0
	}
	return e, nil // whatever is damaged after the values does not matter
}

// readText removes a wrapper only if the line has no format with it, because a format may begin like one.
func (p *parser) readText(line string) error {
	for n, wrapped := 0, true; wrapped && n <= maxWrappers; n++ {
		if err := p.readExact(line); !errors.Is(err, errFormat) {
			return err
		}
		line, wrapped = cutWrapper(line)
	}
	if p.logFormat != nil {
		return errLogFormat
	}
	err := p.readKnown(p.common, line)
	if p.columns != nil && errors.Is(err, errFormat) {
		return errColumns
	}
	return err
}

// readExact returns errFormat for a line that may have a wrapper or a common format.
func (p *parser) readExact(line string) error {
	switch {
	case line == "":
		return errNoRequest
	case p.logFormat != nil:
		return p.readLogFormat(line)
	case line[0] == '{' && strings.HasPrefix(strings.TrimSpace(line[1:]), `"`):
		return p.json.parse([]byte(line))
	case p.columns != nil && p.readColumns(line):
		return nil
	case line[0] == '#':
		return p.readDirective(line)
	case strings.HasPrefix(strings.TrimLeft(line, digits+"."), " "): // for speed: none begins with a bare address
		return errFormat
	}
	return p.readKnown(p.exact, line)
}

func (p *parser) entry() (*Entry, error) {
	v := p.values
	// Caddy repeats a request in its other logs.
	if logger := v[roleLogger]; strings.HasPrefix(logger, "http.") && !strings.HasPrefix(logger, "http.log.access") {
		return nil, errors.New("the line is from another of Caddy's logs")
	}
	if v[roleDate] != "" && strings.IndexByte(v[roleTime], ':') == len("09") {
		v[roleTime] = v[roleDate] + " " + v[roleTime]
	}
	for r := int(roleHost); r < len(v); r++ {
		v[r] = strings.Clone(v[r]) // or the whole line would stay in memory
	}
	e := &Entry{Host: v[roleHost]}
	if err := cmp.Or(e.setTime(v[roleTime]), p.setRequest(e), p.setAddress(e)); err != nil {
		return nil, err
	}
	e.written = e.Time + p.duration()
	if cmp.Or(v[roleClient:]...) != "" {
		e.Named = &Named{Client: v[roleClient], APIKey: v[roleAPIKey], Tier: v[roleTier]}
		e.Named.Attrs = append(e.Named.Attrs, v[roleAttrs:]...)
	}
	return e, nil
}

// duration returns the nanoseconds from the line's time to the request's end, or 0 if they are unknown.
// nginx and Caddy log the time of the end.
func (p *parser) duration() int64 {
	const longest = 366 * 24 * time.Hour
	text, unit := p.values[roleDuration], time.Millisecond
	switch {
	case text == "":
		return 0
	case p.values[roleStartNS] != "":
		unit = time.Nanosecond
	case p.values[roleStartMS] == "":
		return 0
	}
	n, err := strconv.ParseFloat(text, 64)
	if n *= float64(unit); err == nil && n > 0 && n < float64(longest) {
		return int64(n)
	}
	return 0
}

func unreadable(what, value, want string) error {
	if value == "" {
		return fmt.Errorf("the line has no %s", what)
	}
	return fmt.Errorf("the %s must be %s, got %q", what, want, excerpt(value))
}

// excerpt returns the start of text for a message. It omits a query, which may hold secrets.
func excerpt(text string) string {
	text, _, _ = strings.Cut(text, "?")
	return fmt.Sprintf("%.120s", text)
}

func (p *parser) setRequest(e *Entry) error {
	v := p.values
	method, target := urlpath.CutMethod(v[roleRequest])
	if method == "" || p.namedURI && v[roleURI] != "" {
		target = v[roleURI]
	} else if protocol := strings.LastIndex(target, " HTTP/"); protocol >= 0 {
		target = target[:protocol]
	}
	method = cmp.Or(v[roleMethod], method)
	target, _, _ = strings.Cut(strings.TrimSpace(target), "?")
	if !urlpath.IsMethod(method) || isAbsent(method) || target == "" {
		return unreadable("request", cmp.Or(v[roleRequest], target), "a method and a path")
	}
	e.Method = strings.Clone(method) // or a long query would stay in memory
	e.Target = strings.Clone(target)
	return nil
}

// setAddress reads a list of addresses from the right, because a visitor can forge its start.
func (p *parser) setAddress(e *Entry) error {
	list := cmp.Or(p.values[roleAddress], p.values[roleForwarded])
	earlier := p.values[roleForwarded]
	if peer := p.values[rolePeer]; p.usePeer && isAddress(peer) {
		earlier = cmp.Or(earlier, list)
		list = peer
	}
	last := strings.TrimSpace(list[strings.LastIndexByte(list, ',')+1:])
	peer, ok := address.Parse(last)
	switch {
	case !ok && address.IsSocket(last) && p.values[roleClient] != "":
		return nil
	case !ok:
		return unreadable("address", last, "an IP address")
	case !p.trusted.Trusts(peer):
		e.Address = peer
		return nil
	}
	var hidden string
	if e.Address, hidden = p.trusted.Client(peer, earlier+","+list); hidden != "" {
		return unreadable("forwarded address", hidden, "an IP address")
	}
	p.forwarded = p.forwarded || e.Address != peer
	return nil
}

func isAddress(text string) bool {
	if text == "" {
		return false // Parse would allocate an error
	}
	_, ok := address.Parse(text)
	return ok
}

// timeLayouts all accept a fraction of a second. A time without a zone is in UTC.
var timeLayouts = [...]string{
	"2/Jan/2006:15:04:05 -0700", time.RFC3339, "2006-01-02T15:04:05Z0700", "2006-01-02T15:04:05",
	"2006-01-02 15:04:05Z07:00", "2006-01-02 15:04:05 -0700", time.DateTime, "2006/01/02 15:04:05",
	"2/Jan/2006:15:04:05",
}

func (e *Entry) setTime(text string) error {
	t := parseTime(text)
	if year := t.Year(); year < 1990 || year > 2200 {
		return unreadable("time", text, "like 31/Jan/2026:09:00:00 +0000, ISO 8601 or Unix time, from 1990 to 2200")
	}
	e.Time = t.UnixNano()
	return nil
}

// parseTime returns the zero Time if text is none.
func parseTime(text string) time.Time {
	if !strings.Contains(text, ":") {
		return parseUnixTime(text)
	}
	for _, layout := range timeLayouts {
		if strings.Contains(layout, " ") != strings.Contains(text, " ") {
			continue // an error is slow
		}
		if t, err := time.ParseInLocation(layout, text, time.UTC); err == nil {
			return t
		}
	}
	return time.Time{}
}

// parseUnixTime tells seconds, milliseconds, microseconds and nanoseconds apart by their size.
func parseUnixTime(text string) time.Time {
	n, err := strconv.ParseFloat(text, 64)
	for perSecond := 1.0; err == nil && n > 0 && perSecond <= 1e9; perSecond *= 1000 {
		if n < 1e10*perSecond {
			return time.UnixMicro(int64(math.Round(n / perSecond * 1e6)))
		}
	}
	return time.Time{}
}
