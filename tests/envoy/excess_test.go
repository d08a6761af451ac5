package envoy_test

import (
	"fmt"
	"net/http"
	"strings"
	"testing"

	rls "github.com/envoyproxy/go-control-plane/envoy/service/ratelimit/v3"
	"google.golang.org/protobuf/encoding/protojson"

	"github.com/rlserver/rlserver/tests/harness"
)

// excessBuckets is large enough that every node of three owns some of the buckets.
const excessBuckets = 40

// excess is a domain whose buckets have each counted 25 units against a limit of 10.
type excess struct{ domain string }

// chargeExcess applies a new domain and charges its buckets.
func chargeExcess(t *testing.T, s *harness.Server) excess {
	t.Helper()
	prefix := install(t, []*harness.Server{s}, testCase{
		Config: "domain: excess\ndescriptors: [{key: user, rate_limit: {unit: year, requests_per_unit: 10}}]",
	})[0]
	e := excess{prefix + "excess"}
	if status, _ := overGRPC(t, s)(t, e.request(`"hitsAddend": 25`)); status != http.StatusTooManyRequests {
		t.Fatalf("got status %d, want OVER_LIMIT", status)
	}
	return e
}

// request returns a request for all buckets. It adds the given fields to each descriptor.
func (e excess) request(fields string) []byte {
	descriptors := make([]string, excessBuckets)
	for i := range descriptors {
		descriptors[i] = fmt.Sprintf(`{"entries": [{"key": "user", "value": "%d"}], %s}`, i, fields)
	}
	return fmt.Appendf(nil, `{"domain": %q, "descriptors": [%s]}`, e.domain, strings.Join(descriptors, ","))
}

// expect checks that s has the domain and the exact counts. It charges nothing.
func (e excess) expect(t *testing.T, s *harness.Server, when string) {
	t.Helper()
	waitForDomain(t, s, e.domain)
	for fields, want := range map[string]string{
		`"hitsAddend": 0`: "OVER_LIMIT, 0 of 10 left",
		`"hitsAddend": 0, "limit": {"unit": "YEAR", "requestsPerUnit": 100}`: "OK, 75 of 100 left",
	} {
		_, text := overJSON(t, s)(t, e.request(fields))
		var response rls.RateLimitResponse
		if err := protojson.Unmarshal(text, &response); err != nil || len(response.GetStatuses()) != excessBuckets {
			t.Fatalf("%s: %s, %v", when, text, err)
		}
		for i, s := range response.GetStatuses() {
			if got := fmt.Sprintf("%v, %d of %d left", s.GetCode(), s.GetLimitRemaining(), s.GetCurrentLimit().GetRequestsPerUnit()); got != want {
				t.Errorf("%s, bucket %d: got %s, want %s", when, i, got, want)
			}
		}
	}
}
