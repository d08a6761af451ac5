package policy

import (
	"bytes"
	"slices"
	"strings"
	"testing"

	"github.com/rlserver/rlserver/internal/request/urlpath"
	"github.com/rlserver/rlserver/limit"
)

// visit returns a request for what a visitor sent, with aliases after it.
func visit(t *testing.T, uri string, aliases ...string) *Request {
	t.Helper()
	method, target := urlpath.CutMethod(uri)
	read, bad := urlpath.Normalize(method, target, true)
	if bad != nil {
		t.Fatalf("%s: %+v", uri, bad)
	}
	req := &Request{Client: []byte("c"), Endpoint: RequestEndpoint([]byte(read.Endpoint)), LoosePath: true}
	for _, path := range read.Sent {
		req.SentPaths = append(req.SentPaths, []byte(path))
	}
	for _, path := range aliases {
		other := visit(t, method+" "+path)
		req.Aliases = append(req.Aliases, Alias{Endpoint: other.Endpoint, SentPaths: other.SentPaths})
	}
	return req
}

func TestNoSpellingLowersAPrice(t *testing.T) {
	listed := policies(t,
		`embed PRICE 5 ENDPOINT "POST /embed"`, `models PRICE 0 ENDPOINT "GET /models"`, `model PRICE 0 ENDPOINT "GET /models/*"`,
		"docs PRICE 0 ENDPOINT /docs/**", "export PRICE 30 ENDPOINT /docs/Export", "graph PRICE 20 ENDPOINT /graphql/**",
		"files PRICE 2 ENDPOINT /files/*/raw", "folder PRICE 0 ENDPOINT /folder/")
	withDefault := listed.Set(mustRead(t, "other PRICE 3"))
	const unlisted = -1 // 1, or the price without conditions
	for uri, want := range map[string]int64{
		"POST /embed": 5, "post /EMBED": 5, "POST //embed": 5, "POST /embed/": 5, "POST /%65mbed": 5, "POST /embed;v=1": 5,
		"POST /embed?x=/models": 5, "POST /docs/../embed": 5, "POST /embed%0A": 5, "POST /%2Fembed": 5,
		"GET /docs/Export": 30, "GET /docs/export": 30, "GET /docs//Export/": 30, "GET /docs/Export;x": 30,
		"GET /graphql/../models": 20, "GET /files/a/raw": 2,

		"GET /models": 0, "HEAD /models": 0, "GET /models?all": 0, "GET /models/Large": 0, "GET /docs/a/b/": 0, "GET /folder/": 0,

		// An application may route each of these to a path that has no price of its own.
		"GET /other": unlisted, "GET /MODELS": unlisted, "GET /models/a%2Frun": unlisted, "GET /other/../models": unlisted,
		"GET /docs/../other": unlisted,
	} {
		for v, otherwise := range map[*View]int64{listed: 1, withDefault: 3} {
			want := map[bool]int64{false: want, true: otherwise}[want == unlisted]
			if got := unitsOf(v.Price(visit(t, uri))); got != want {
				t.Errorf("%s costs %d where others cost %d, want %d", uri, got, otherwise, want)
			}
		}
	}
	if got := unitsOf(listed.Price(visit(t, "GET /files//raw"))); got != 2 {
		t.Errorf("an empty segment costs %d", got)
	}
	req := visit(t, "POST /Embed/")
	if n := testing.AllocsPerRun(10, func() { listed.Price(req) }); n != 0 {
		t.Errorf("%v allocations", n)
	}
}

func TestNoPrefixLowersAPrice(t *testing.T) {
	v := policies(t, "embed PRICE 5 ENDPOINT /embed", "models PRICE 0 ENDPOINT /models ENDPOINT /api/models", "docs PRICE 0 ENDPOINT /docs/**")
	for _, c := range []struct {
		prefix, route string
		want          int64
	}{
		{"/api", "/embed", 5},
		{"/api", "/Embed/", 5},
		{"/api", "/models", 0},
		{"/api", "/docs/a", 1},
		{"/docs", "/embed", 5},
		{"/docs", "/other", 1},
	} {
		if got := unitsOf(v.Price(visit(t, "GET "+c.prefix+c.route, c.route))); got != c.want {
			t.Errorf("%s below %s costs %d, want %d", c.route, c.prefix, got, c.want)
		}
	}
}

func TestPricePrecedence(t *testing.T) {
	v := policies(t, "all PRICE 2", "embed PRICE 5 ENDPOINT /embed", "pro PRICE 4 ENDPOINT /embed TIER pro", "acme PRICE 0 CLIENT acme",
		"large PRICE 9 ENDPOINT /embed ATTR model large* PRIORITY 1", "off PRICE 99 PRIORITY 2 MODE off",
		"sale PRICE 1 PRIORITY 3 EXPIRES 2030-01-01T00:00:00Z")
	ended := v.Get("sale").Expires
	for pairs, want := range map[string]string{
		"": "all", "endpoint=/embed": "embed", "endpoint=/embed tier=pro": "pro", "endpoint=/embed client=acme": "acme",
		"endpoint=/embed client=acme model=large-2": "large",
	} {
		req := request(strings.Fields(pairs)...)
		if got := v.Price(req).Name; got != "sale" {
			t.Errorf("%s has the price %s during the sale", pairs, got)
		}
		req.Now = ended
		if got := v.Price(req).Name; got != want {
			t.Errorf("%s has the price %s, want %s", pairs, got, want)
		}
		if picks, own := v.Resolve(req, nil), v.ClientRules(req); len(picks)+len(own) > 0 {
			t.Errorf("%s: prices count as limits: %v, %v", pairs, picks, own)
		}
	}
	if got := v.Delete("all").Price(&Request{Now: ended}); got != nil {
		t.Errorf("a deleted price applies: %s", got.Name)
	}
}

func TestPricesInFiles(t *testing.T) {
	const file = "policies:\n- {name: embed, price: 5, endpoint: POST /embed}\n- {name: models, price: 0, endpoint: GET /models}\n"
	set, _, err := CheckSet(strings.NewReader(file), limit.DefaultBounds())
	if err != nil || !set[0].Equal(&mustRead(t, `embed PRICE 5 ENDPOINT "POST /embed"`).Policy) || !set[1].HasPrice {
		t.Fatal(set, err)
	}
	var written bytes.Buffer
	if err := WriteYAML(&written, set); err != nil {
		t.Fatal(err)
	}
	again, _, err := CheckSet(&written, limit.DefaultBounds())
	if err != nil || len(new(View).Set(set...).Diff(again, false)) > 0 {
		t.Error(again, err)
	}
	if r, err := Compile(Policy{Name: "p", Price: 5}, limit.DefaultBounds()); err != nil || !r.HasPrice {
		t.Errorf("a Price without HasPrice: %v, %v", r, err)
	}
}

func TestPriceWarnings(t *testing.T) {
	const uncounted = "no policy counts prices"
	const quota = "quota LIMIT 9 WINDOW 1d COST price"
	expectWarnings(t, policies(t, "tokens COST tokens", quota+" MODE off"), map[string][]string{"p PRICE 5": {uncounted}})
	counted := policies(t, quota, "limit ENDPOINT /a", "embed PRICE 5 ENDPOINT /embed", "ban LIMIT 0 CLIENT x SCOPE blocks")
	expectWarnings(t, counted, map[string][]string{
		"p PRICE 5":                    nil,
		"p PRICE 5 ENDPOINT /a":        nil,
		"p PRICE 0 CLIENT x":           nil,
		"p PRICE 6 ENDPOINT /embed":    {"the price embed matches the same requests and takes precedence"},
		"p PRICE 6 ENDPOINT /a/[0-9]+": {"compared literally"},
		"quota PRICE 5":                {uncounted},
	})
	price := mustRead(t, "p PRICE 5")
	if got := texts(Conflicts([]*Rule{price})); !slices.EqualFunc(got, []string{uncounted}, strings.Contains) {
		t.Errorf("a file with only a price: %q", got)
	}
	if got := Conflicts([]*Rule{price, mustRead(t, quota)}); got != nil {
		t.Errorf("a file with a quota after its price: %q", got)
	}
}
