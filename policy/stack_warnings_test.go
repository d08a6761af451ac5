package policy

import (
	"slices"
	"strings"
	"testing"
)

const (
	leakyRate  = rate + " ALGO leaky-bucket"
	leasedRate = rate + " ALGO concurrency"
)

func TestAlgorithmsThatClash(t *testing.T) {
	v := viewFrom(t,
		"queue"+leakyRate+" ENDPOINT /api/**",
		"plain"+rate+" ENDPOINT /api/stream",
		"jobs"+leasedRate+" ENDPOINT /jobs SCOPE jobs",
		"trial"+leakyRate+" MODE shadow SCOPE trial",
	)
	expectWarnings(t, v, map[string][]string{
		"p" + leakyRate + " SCOPE own PER -":                 {"policy queue (scope default); such a request waits only"},
		"p" + leasedRate + " SCOPE own":                      {"policy queue (scope default); every such request is an error"},
		"p" + leakyRate + " ENDPOINT /a ENDPOINT /jobs":      {"policy jobs (scope jobs); every such request is an error"},
		"p" + leakyRate + " ENDPOINT /api/a":                 nil,
		"p" + leakyRate + " SCOPE own ENDPOINT /other":       nil,
		"p" + leakyRate + " SCOPE own MODE shadow":           nil,
		"p" + leasedRate + " SCOPE own ENDPOINT /jobs":       nil,
		"p" + leasedRate + " SCOPE own ENDPOINT /api/stream": nil,
		"p" + rate + " SCOPE own":                            nil,
		"queue" + leakyRate + " SCOPE own ENDPOINT /api/**":  nil,
	})
}

func TestClashAmongManyScopes(t *testing.T) {
	set := slices.Concat(
		numbered(t, 255, "p#"+leakyRate+" SCOPE s# ENDPOINT /p#"),
		numbered(t, 1, "last"+leasedRate+" ENDPOINT /p254"),
	)
	want := []string{"policy p254: it has ALGO leaky-bucket", "policy last: it has ALGO concurrency"}
	if got := texts(Conflicts(set)); !slices.EqualFunc(got, want, strings.HasPrefix) {
		t.Errorf("got %q, want %q", got, want)
	}
}
