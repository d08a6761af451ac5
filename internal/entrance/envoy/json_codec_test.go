package envoy

import (
	"net/http"
	"strings"
	"testing"

	rls "github.com/envoyproxy/go-control-plane/envoy/service/ratelimit/v3"
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"

	"github.com/rlserver/rlserver/internal/entrance/access"
)

// FuzzJSONCodec checks that protojson agrees with our own reading of a request, and reads our own
// form of its response back without a difference.
func FuzzJSONCodec(f *testing.F) {
	var reader simpleReader
	if reader.read([]byte(ada)) == nil {
		f.Fatal("a usual request is not simple")
	}
	for _, value := range []string{`"ada"`, `"\u0061\n\""`, `"\ud800"`, "\"\xff\"", `null`, `7`, `"a", "value": "b"`, `"a",`} {
		f.Add(strings.Replace(ada, `"ada"`, value, 1))
	}
	f.Add(ada + "{}")
	f.Add(requestOf("user=a", "zero=b", "free=c", "none=d"))
	n := newTestNode(f, shop+`
  - {key: zero, rate_limit: {unit: day, unit_multiplier: 3, name: "a \"b\""}}
  - {key: free, rate_limit: {unlimited: true}}
headers: true
`)
	f.Fuzz(func(t *testing.T, body string) {
		n.log.Reset()
		request := new(rls.RateLimitRequest)
		err := protojson.Unmarshal([]byte(body), request)
		if simple := reader.read([]byte(body)); simple != nil && (err != nil || !proto.Equal(simple, request)) {
			t.Fatalf("got %v, want %v, %v", simple, request, err)
		}
		want, err := n.answer(t.Context(), onlyKey(""), request)
		if err != nil {
			return
		}
		text, got := appendResponse(nil, want), new(rls.RateLimitResponse)
		if err := protojson.Unmarshal(text, got); err != nil || !proto.Equal(got, want) {
			t.Fatalf("got %s, %v; want %v", text, err, want)
		}
	})
}

func TestPanicEndsOnlyOneCall(t *testing.T) {
	n := newTestNode(t, shop)
	n.cfg.Access = func(string, func() string) (access.User, error) { panic("a bug") }
	_, err := n.handleShouldRateLimit(nil, t.Context(), nil, nil)
	if err == nil || n.replies[http.StatusInternalServerError] != 1 || !strings.Contains(n.log.String(), "a bug") {
		t.Errorf("got %v, the replies %v and the log %q", err, n.replies, n.log.String())
	}
}
