package packages_test

import (
	"net/http"
	"strings"

	"github.com/rlserver/rlserver/internal/testing/servertest"
)

// testQueries has the queries that are too long for the proxies, and so for client/testdata/visitors.json.
func (v visitor) testQueries() {
	longest := "q=a&x=" + strings.Repeat("x", 8192-len("q=a&x="))
	for _, step := range []struct {
		target string
		want   int
	}{
		{"/search?q=a", http.StatusOK},
		{"/search?" + longest, http.StatusTooManyRequests},
		{"/search?" + longest + "x", http.StatusRequestURITooLong},
		{"/search?" + longest + "&q=b", http.StatusRequestURITooLong},
		{"/login?" + longest + "&q=b", http.StatusOK},
		{"/login?" + longest + "&q=c", http.StatusTooManyRequests},
	} {
		if got := v.status(&servertest.Visit{Method: "POST", Target: step.target, Client: "searcher"}); got != step.want {
			v.t.Errorf("%.20s with %d bytes: got %d, want %d", step.target, len(step.target), got, step.want)
		}
	}
}
