package policy

import (
	"encoding/binary"
	"fmt"
	"math/rand/v2"
	"net/netip"
	"testing"

	"github.com/rlserver/rlserver/limit"
)

// benchView returns a view with n policies. Up to a tenth apply to endpoints, and nearly all
// others to a single client each.
func benchView(tb testing.TB, n int) *View {
	tb.Helper()
	v := &View{}
	for i := range n {
		p := Policy{Name: fmt.Sprintf("policy-%07d", i), Limit: int64(i%100 + 1), Window: 1_000_000_000}
		switch {
		case i == 0:
			p.Tier = "gold"
		case i == 1:
			p.Endpoint = "GET /api/v1/products/*"
		case i == 2:
			p.Scope, p.Per = "global", []string{}
		case i < min(n/10, 10_000):
			p.Endpoint = fmt.Sprintf("GET /api/v1/resource-%d/*", i)
		default:
			p.Client = fmt.Sprintf("client-%d", i)
		}
		r, err := Compile(p, limit.DefaultBounds())
		if err != nil {
			tb.Fatal(err)
		}
		v = v.Set(r)
	}
	return v
}

// BenchmarkResolve measures policy lookup for a client without a policy of its own and, in the
// "override" case, for clients that have one.
func BenchmarkResolve(b *testing.B) {
	for _, n := range []int{10, 10_000, 1_000_000} {
		v := benchView(b, n)
		picks := make([]Pick, 0, MaxScopes)
		b.Run(fmt.Sprintf("policies=%d", n), func(b *testing.B) {
			req := request("client=user:42", "tier=gold", "endpoint=GET /api/v1/products/7")
			b.ReportAllocs()
			for b.Loop() {
				picks = v.Resolve(req, picks[:0])
			}
		})
		b.Run(fmt.Sprintf("policies=%d/override", n), func(b *testing.B) {
			var all []*Request
			for i := range 1024 {
				all = append(all, request(fmt.Sprintf("client=client-%d", (i*7919)%n), "tier=gold", "endpoint=GET /api/v1/products/7"))
			}
			b.ReportAllocs()
			for i := 0; b.Loop(); i++ {
				picks = v.Resolve(all[i%len(all)], picks[:0])
			}
		})
	}
}

func BenchmarkSet(b *testing.B) {
	for _, n := range []int{10, 10_000, 1_000_000} {
		v := benchView(b, n)
		b.Run(fmt.Sprintf("policies=%d", n), func(b *testing.B) {
			r := v.Get("policy-0000009")
			b.ReportAllocs()
			for b.Loop() {
				v = v.Set(r)
			}
		})
	}
}

// BenchmarkWarnings measures the warnings about one client's policy among a million others.
func BenchmarkWarnings(b *testing.B) {
	v, r := benchView(b, 1_000_000), mustRead(b, "p LIMIT 5 WINDOW 1s CLIENT c SCOPE other")
	for b.Loop() {
		v.Warnings(r)
	}
}

// rangeList returns a block of n ranges with mixed lengths, and requests of which half are in one.
func rangeList(b *testing.B, n int) (*Rule, []*Request) {
	b.Helper()
	random := rand.New(rand.NewPCG(1, 2))
	address := func() netip.Addr {
		return netip.AddrFrom4([4]byte(binary.BigEndian.AppendUint32(nil, random.Uint32())))
	}
	p, requests := Policy{Name: "p", Block: true}, []*Request{}
	for i := range n {
		inside := address()
		network, _ := inside.Prefix([]int{24, 32, 24, 32, 24, 22, 20, 28}[i%8])
		p.Attrs = append(p.Attrs, Attr{"address", network.String()})
		requests = append(requests, request("address="+inside.String()), request("address="+address().String()))
	}
	r, err := Compile(p, limit.DefaultBounds())
	if err != nil {
		b.Fatal(err)
	}
	return r, requests
}

func BenchmarkRanges(b *testing.B) {
	r, requests := rangeList(b, MaxCombinations)
	v, picks := new(View).Set(r), make([]Pick, 0, MaxScopes)
	ranges := rangesFrom(len(r.Attrs), func(i int) string { return r.Attrs[i].Pattern })
	packed := new(View).Set(compiled(b, r.WithRanges(ranges)))
	for name, run := range map[string]func(i int){
		"packed":    func(i int) { picks = packed.Resolve(requests[i*7919%len(requests)], picks[:0]) },
		"resolve":   func(i int) { picks = v.Resolve(requests[i*7919%len(requests)], picks[:0]) },
		"explain":   func(i int) { v.Explain(requests[i%len(requests)]); v.Warnings(r) },
		"set":       func(int) { new(View).Set(r) },
		"replace":   func(int) { v.Set(r) },
		"conflicts": func(int) { Conflicts([]*Rule{r}) },
	} {
		b.Run(name, func(b *testing.B) {
			b.ReportAllocs()
			for i := 0; b.Loop(); i++ {
				run(i)
			}
		})
	}
}

// BenchmarkExplain explains requests that none of many similar policies matches.
func BenchmarkExplain(b *testing.B) {
	for _, words := range []string{
		"ENDPOINT /api/v1/thing-%d/*", "ENDPOINT /api/v1/thing-%d TIER pro", "ENDPOINT /api/v1/thing-%d/* PER team",
		"CLIENT c%d", "TIER plan-%d", "ATTR team t%d",
	} {
		for _, n := range []int{10, 2000} {
			texts := []string{"all"}
			for i := range n - 1 {
				texts = append(texts, fmt.Sprintf("p%d "+words, i, i))
			}
			v := viewOf(b, texts...)
			for _, endpoint := range []string{"", "GET /api/v1/orders/1"} {
				b.Run(fmt.Sprintf("%s/endpoint=%t/policies=%d", words, endpoint != "", n), func(b *testing.B) {
					req := request("endpoint=" + endpoint)
					for b.Loop() {
						v.Explain(req)
					}
				})
			}
		}
	}
}
