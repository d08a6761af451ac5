package packages_test

import (
	"bufio"
	"net/http"
	"regexp"
	"strings"

	"github.com/redis/rueidis"

	"github.com/rlserver/rlserver/internal/testing/servertest"
)

// misread matches the targets that the packages refuse if no policy denies them:
// those with a dot segment or a final line feed.
var misread = regexp.MustCompile(`(?i)/(\.|%2e){1,2}(/|%2f|$)|%0a$`)

// testTable sends the requests of client/testdata/visitors.json.
func (v visitor) testTable() {
	t := v.t
	table := servertest.ReadVisitors(t, inCheckout(t, "."))
	noError(t, v.server.ApplyPolicies(t.Context(), strings.NewReader(table.PolicyFile)))
	defer applyPolicies(t, v.server)
	admin, err := rueidis.NewClient(rueidis.ClientOption{
		InitAddress: []string{v.server.Addr()}, Password: "app-password", ForceSingleClient: true, DisableCache: true,
	})
	noError(t, err)
	defer admin.Close()
	for _, command := range table.Commands {
		noError(t, admin.Do(t.Context(), admin.B().Arbitrary(command...).Build()).Error())
	}
	for _, visit := range table.Requests {
		got := v.status(&visit)
		refused := got == http.StatusBadRequest || got == http.StatusTooManyRequests
		switch {
		case got == visit.Status:
		case visit.Status == http.StatusOK && !refused && got < http.StatusInternalServerError: // such as 404
		case misread.MatchString(visit.Target) && refused && visit.Status != http.StatusTooManyRequests:
		default:
			t.Errorf("%s %s %.60q: got %d, want %d", visit.Method, visit.Target, visit.Authorization, got, visit.Status)
		}
	}
}

func (v visitor) status(visit *servertest.Visit) int {
	v.t.Helper()
	headers := []string{"User: " + visit.Client, "Tier: " + visit.Tier}
	for name, value := range visit.Attrs {
		headers = append(headers, name+": "+value)
	}
	for _, value := range visit.Authorization {
		headers = append(headers, "Authorization: "+value)
	}
	conn := v.send(visit.Method+" "+visit.Target, headers...)
	defer func() { _ = conn.Close() }()
	response, err := http.ReadResponse(bufio.NewReader(conn), &http.Request{Method: visit.Method})
	noError(v.t, err)
	_ = response.Body.Close()
	return response.StatusCode
}
