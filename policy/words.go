package policy

import (
	"fmt"
	"strconv"
	"strings"
	"sync"

	"github.com/rlserver/rlserver/internal/base/calendar"
	"github.com/rlserver/rlserver/internal/base/input"
	"github.com/rlserver/rlserver/limit"
)

// Word describes how one option of RL.POLICY.SET, such as LIMIT, is parsed and formatted.
// Commands, the HTTP API, policy files and the Raft log all use these descriptions.
type Word struct {
	Name   string // upper-case keyword in commands, such as ONERROR
	Field  string // field name in YAML and JSON, such as on_error
	Values int    // number of arguments after the keyword: 0, 1, or 2 (ATTR)
	Repeat bool   // the option may be given more than once
	Number bool   // the value is a number in YAML and JSON, except for OVERAGE unlimited
	List   bool   // the value may be a list in YAML and JSON
	Help   string // meaning and allowed values; completes a sentence that begins with Name
	// Set parses the option's arguments into p. Errors name the option and its allowed values.
	Set func(p *Policy, values [][]byte) error
	// Get formats the option's arguments from p, one slice per occurrence of the option. It returns
	// nil if p has the default value.
	Get func(p *Policy) [][]string
}

// Words returns all policy options, in the order in which the documentation lists them. The caller must not
// change the result.
func Words() []Word { return allWords() }

var allWords = sync.OnceValue(newWords) //nolint:gochecknoglobals // a read-only table

func newWords() []Word {
	return []Word{
		limitWord(),
		windowWord(),
		numberWord("BURST", "is the most units that a bucket holds, from 1 to 1000000000000. If BURST is 0 or "+
			"omitted, it equals LIMIT", 0, limit.MaxUnits, func(p *Policy) *int64 { return &p.Burst }),
		respelled(usualAlgorithm,
			choiceWord("ALGO", "algo", "selects the algorithm: "+joinChoices(algorithmNames()), algorithmNames(), func(p *Policy) *limit.Algorithm { return &p.Algorithm })),
		listWord("CLIENT", "restricts the policy to one client, IP address or CIDR range", clientFields),
		listWord("TIER", "restricts the policy to one tier", tierFields),
		listWord("ENDPOINT", "restricts the policy to one `/path` or `METHOD /path`. `/users/*` matches /users/7, "+
			"and `/users/**` also matches deeper paths such as /users/7/posts", endpointFields),
		attrWord(),
		perWord(),
		textWord("SCOPE", "names a group of policies, of which only the most specific match applies. "+
			"Except in an exemption, the scope `"+DefaultScope+"` is the same as none", func(p *Policy) *string { return &p.Scope }),
		numberWord("PRIORITY", "makes the policy replace all of its scope that have a lower priority. The range is "+
			"-1000000000 to 1000000000, and the default is 0", -MaxPriority, MaxPriority, func(p *Policy) *int64 { return &p.Priority }),
		respelled(input.UsualFallback,
			choiceWord("ONERROR", "on_error", "selects the fallback for when the bucket's owner does not answer. "+
				"`open` allows the request, `closed` denies it, and `error` returns an error. `local` lets each node "+
				"allow a part of the limit. The server's flag --on-error sets the default", onErrors(), func(p *Policy) *OnError { return &p.OnError })),
		choiceWord("ONLOSS", "on_loss", "applies when a node's failure may have lost a bucket's latest count. "+
			"With `keep`, the bucket continues from its last known count. With `empty`, the bucket restarts with "+
			"no units left", onLosses(), func(p *Policy) *OnLoss { return &p.OnLoss }),
		flagWord("FORCE", "lets you set `ONLOSS empty` even if the bucket needs more than an hour to refill. "+
			"Without FORCE, rlserver refuses such a policy, because a crash could lock clients out for a long "+
			"time", func(p *Policy) *bool { return &p.Force }),
		choiceWord("MODE", "mode", "says whether the policy decides (`enforce`), only counts (`shadow`), or is "+
			"ignored (`off`)", modes(), func(p *Policy) *Mode { return &p.Mode }),
		textWord("COST", "names the attribute from which this policy reads a request's cost. With `COST tokens`, "+
			"a check with `ATTR tokens 50` costs 50 units. If the attribute is missing, the policy charges the "+
			"COST given in RL.CHECK, or else 1. `COST price` is special: it charges the request's price (see "+
			"PRICE)", func(p *Policy) *string { return &p.Cost }),
		textWord("ANCHOR", "sets when fixed windows begin, in the policy's time zone. With `ANCHOR "+
			"2026-01-05T09:00`, monthly windows begin on every 5th at 09:00. You may omit the time of day",
			func(p *Policy) *string { return &p.Anchor }),
		textWord("ZONE", "is the IANA time zone that fixed windows follow, such as Europe/Berlin. The default is UTC", func(p *Policy) *string { return &p.Zone }),
		expiresWord(),
		penaltyWord(),
		flagWord("EXEMPT", "frees the matching requests from all limits, but not from blocks. With SCOPE, the "+
			"exemption covers only that scope. Within that scope, it also overrides blocks", func(p *Policy) *bool { return &p.Exempt }),
		prefixWord("PREFIX4", "IPv4", ipv4Bits, func(p *Policy) *int64 { return &p.Prefix4 }),
		prefixWord("PREFIX6", "IPv6", ipv6Bits, func(p *Policy) *int64 { return &p.Prefix6 }),
		textWord("BUCKET", "lets policies share their counts. If you give two policies the same value of BUCKET, "+
			"each client has one count for both. By default, a stored quota keeps its bucket, and a new one "+
			"continues the count of a quota that counts the same thing", func(p *Policy) *string { return &p.Bucket }),
		flagWord("PREFETCH", "lets nodes and gateways take units from a bucket in advance, so that they rarely "+
			"need to ask the bucket's owner", func(p *Policy) *bool { return &p.Prefetch }),
		overageWord(),
		priceWord(),
		fairWord(),
	}
}

// These functions return the names of the OnError, OnLoss and Mode constants, indexed by value.
// Users cannot select a constant with an empty name.
func onErrors() []string { return []string{"", "open", "closed", "local", "error"} }
func onLosses() []string { return []string{"keep", "empty"} }
func modes() []string    { return []string{"enforce", "shadow", "off"} }

func algorithmNames() []string {
	var all []string
	for _, a := range limit.AllAlgorithms() {
		all = append(all, a.String())
	}
	return all
}

// usualAlgorithm returns the usual name of an algorithm, or an unknown name as it is.
func usualAlgorithm(name string) string {
	if a, err := limit.ParseAlgorithm([]byte(name)); err == nil {
		return a.String()
	}
	return name
}

// respelled returns an option like w, whose only value first passes through usual.
func respelled(usual func(string) string, w Word) Word {
	set := w.Set
	w.Set = func(p *Policy, values [][]byte) error { return set(p, [][]byte{[]byte(usual(string(values[0])))}) }
	return w
}

// joinChoices joins names with commas for a message, and skips an empty first name.
func joinChoices(choices []string) string {
	return strings.TrimPrefix(strings.Join(choices, ", "), ", ")
}

// valueIf returns the result of Word.Get for an option with one value: nil unless it is given.
func valueIf(given bool, value string) [][]string {
	if !given {
		return nil
	}
	return [][]string{{value}}
}

func numberWord(name, help string, lo, hi int64, field func(*Policy) *int64) Word {
	return Word{
		Name: name, Field: strings.ToLower(name), Values: 1, Number: true, Help: help,
		Set: func(p *Policy, values [][]byte) error {
			n, err := strconv.ParseInt(string(values[0]), 10, 64)
			if err != nil || n < lo || n > hi {
				return invalidf(name, "must be an integer between %d and %d, got %s", lo, hi, quote(values[0]))
			}
			*field(p) = n
			return nil
		},
		Get: func(p *Policy) [][]string { return valueIf(*field(p) != 0, strconv.FormatInt(*field(p), 10)) },
	}
}

func windowWord() Word {
	return Word{
		Name: "WINDOW", Field: "window", Values: 1,
		Help: "is a duration from 1ms to 366d. With ALGO fixed-window, it may also be months (1mo to 12mo) or a year " +
			"(1y)",
		Set: func(p *Policy, values [][]byte) error {
			text := string(values[0])
			period, ok := calendar.ParsePeriod(text)
			switch {
			case ok:
			case strings.Contains(text, "mo"), strings.HasPrefix(strings.TrimLeft(text, "0123456789."), "y"):
				return invalidf("WINDOW", "in months or years must be 1mo to 12mo or 1y, got %s", quote(text))
			default:
				return invalidf("WINDOW", "must be 1ms to 366d in whole milliseconds, such as 500ms, 1s, 1h30m, 1d or a number of seconds, got %s", quote(values[0]))
			}
			p.Window, p.Months = period.Length, period.Months
			return nil
		},
		Get: func(p *Policy) [][]string {
			return valueIf(p.HasBuckets() || p.Window != 0 || p.Months != 0, p.WindowText())
		},
	}
}

func textWord(name, help string, field func(*Policy) *string) Word {
	return Word{
		Name: name, Field: strings.ToLower(name), Values: 1, Help: help,
		Set: func(p *Policy, values [][]byte) error {
			if len(values[0]) == 0 {
				return invalidf(name, "must not be empty; omit it instead")
			}
			*field(p) = string(values[0])
			return nil
		},
		Get: func(p *Policy) [][]string { return valueIf(*field(p) != "", *field(p)) },
	}
}

func choiceWord[T ~uint8](name, field, help string, choices []string, target func(*Policy) *T) Word {
	allowed := joinChoices(choices)
	if choices[0] != "" {
		help += ". The default is " + choices[0]
	}
	return Word{
		Name: name, Field: field, Values: 1, Help: help,
		Set: func(p *Policy, values [][]byte) error {
			for i, choice := range choices {
				if choice != "" && strings.EqualFold(string(values[0]), choice) {
					*target(p) = T(i)
					return nil
				}
			}
			return invalidf(name, "must be one of %s, got %s", allowed, quote(values[0]))
		},
		Get: func(p *Policy) [][]string { return valueIf(*target(p) != 0, choices[*target(p)]) },
	}
}

func attrWord() Word {
	return Word{
		Name: "ATTR", Field: "attr", Values: 2, Repeat: true,
		Help: fmt.Sprintf("takes an attribute's name and a pattern. `ATTR plan trial*` restricts the policy to "+
			"requests whose attribute `plan` begins with `trial`. In a pattern, `*` matches any bytes, and `?` "+
			"one byte. A pattern may also be an address range such as 192.0.2.0/24. A policy can name at most %d "+
			"different attributes", maxAttrs),
		Set: func(p *Policy, values [][]byte) error {
			p.Attrs = append(p.Attrs, Attr{Name: string(values[0]), Pattern: string(values[1])})
			return nil
		},
		Get: func(p *Policy) [][]string {
			if len(p.Attrs) == 0 {
				return nil
			}
			var all [][]string
			for _, attr := range paced(p.Unpacked().Attrs) {
				all = append(all, []string{attr.Name, attr.Pattern})
			}
			return all
		},
	}
}

// sharedBucket is the PER value that makes all matching requests share one bucket.
const sharedBucket = "-"

func perWord() Word {
	return Word{
		Name: "PER", Field: "per", Values: 1, List: true,
		Help: "says which requests share a bucket. By default, each client has one bucket. `PER client,endpoint` " +
			"gives each client one bucket for each endpoint. `PER team` gives each value of the attribute `team` " +
			"one bucket. With `PER -`, all requests share one bucket",
		Set: func(p *Policy, values [][]byte) error {
			p.Per = splitNames(values[0])
			return nil
		},
		Get: func(p *Policy) [][]string {
			switch {
			case p.Per == nil:
				return nil
			case len(p.Per) == 0:
				return [][]string{{sharedBucket}}
			}
			return [][]string{{strings.Join(p.Per, ",")}}
		},
	}
}

// splitNames reads the value of PER or FAIR. The result is never nil.
func splitNames(value []byte) []string {
	names := []string{}
	if string(value) != sharedBucket {
		for name := range strings.SplitSeq(string(value), ",") {
			names = append(names, strings.TrimSpace(name))
		}
	}
	return names
}

func flagWord(name, help string, field func(*Policy) *bool) Word {
	return Word{
		Name: name, Field: strings.ToLower(name), Help: help,
		Set: func(p *Policy, _ [][]byte) error {
			*field(p) = true
			return nil
		},
		Get: func(p *Policy) [][]string {
			if *field(p) {
				return [][]string{{}}
			}
			return nil
		},
	}
}

func penaltyWord() Word {
	return Word{
		Name: "PENALTY", Field: "penalty", Values: 1,
		Help: "is a duration from 1ms to 366d. Once a request exceeds the limit, the bucket denies all requests for " +
			"that long",
		Set: func(p *Policy, values [][]byte) error {
			d, ok := parseDuration(values[0])
			if !ok {
				return invalidf("PENALTY", "must be 1ms to 366d in whole milliseconds, such as 30s, 15m or a number of seconds, got %s", quote(values[0]))
			}
			p.Penalty = d
			return nil
		},
		Get: func(p *Policy) [][]string { return valueIf(p.Penalty != 0, limit.FormatWindow(p.Penalty)) },
	}
}
