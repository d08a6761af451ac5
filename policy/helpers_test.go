package policy

import (
	"slices"
	"strings"
	"testing"

	"github.com/rlserver/rlserver/limit"
)

// read compiles a policy from the arguments of RL.POLICY.SET: a name followed by options.
func read(text string) (*Rule, error) {
	fields := splitQuoted(text)
	p := Policy{Name: fields[0]}
	for i := 1; i < len(fields); {
		found := false
		for _, word := range Words() {
			if word.Name != fields[i] {
				continue
			}
			var values [][]byte
			for _, v := range fields[i+1 : i+1+word.Values] {
				values = append(values, []byte(v))
			}
			if err := word.Set(&p, values); err != nil {
				return nil, err
			}
			i += 1 + word.Values
			found = true
			break
		}
		if !found {
			return nil, invalidf(fields[i], "is not an option")
		}
	}
	return Compile(p, limit.DefaultBounds())
}

// splitQuoted splits at spaces that are not between quotes.
func splitQuoted(text string) []string {
	var all []string
	for i, part := range strings.Split(text, `"`) {
		if i%2 == 1 {
			all = append(all, part)
		} else {
			all = append(all, strings.Fields(part)...)
		}
	}
	return all
}

func mustRead(tb testing.TB, text string) *Rule {
	tb.Helper()
	r, err := read(text)
	if err != nil {
		tb.Fatalf("%s: %v", text, err)
	}
	return r
}

// viewOf returns a view of the given policies, each with LIMIT 10 WINDOW 1m appended.
func viewOf(tb testing.TB, texts ...string) *View {
	tb.Helper()
	v := &View{}
	for i, text := range texts {
		v = v.Set(mustRead(tb, text+" LIMIT 10 WINDOW 1m").WithVersion(uint64(i + 1)))
	}
	return v
}

// request builds a Request from name=value pairs. Names other than client, tier and endpoint
// become custom attributes. The client defaults to "c".
func request(pairs ...string) *Request {
	req := &Request{Client: []byte("c")}
	for _, pair := range pairs {
		name, value, _ := strings.Cut(pair, "=")
		switch name {
		case attrClient:
			req.Client = []byte(value)
		case attrTier:
			req.Tier = []byte(value)
		case attrEndpoint:
			req.Endpoint = []byte(value)
		default:
			req.Attrs = append(req.Attrs, RequestAttr{[]byte(name), []byte(value)})
		}
	}
	return req
}

// pick returns the sorted names of the enforced policies without a scope that apply to req, with spaces between them.
func pick(v *View, req *Request) string {
	var enforced []Pick
	for _, p := range v.Resolve(req, nil) {
		if p.Scope == DefaultScope {
			enforced = append(enforced, Pick{Rule: p.Rule})
		}
	}
	return strings.Join(picked(enforced), " ")
}

// picked returns the sorted names of the limits and blocks of picks.
func picked(picks []Pick) (names []string) {
	for _, p := range picks {
		for _, r := range []*Rule{p.Rule, p.Shadow} {
			if r != nil {
				names = append(names, r.Name)
			}
		}
	}
	slices.Sort(names)
	return names
}
