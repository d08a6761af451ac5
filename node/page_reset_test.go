package node

import (
	"html"
	"io"
	"net/http"
	"regexp"
	"strings"
	"testing"

	"github.com/rlserver/rlserver/internal/testing/servertest"
)

// visit opens a path as a browser without JavaScript does, or posts a form if there is one. It checks that the
// page's text has all texts, and returns its HTML.
func visit(t *testing.T, n *Node, path, form string, texts ...string) string {
	t.Helper()
	method := http.MethodGet
	if form != "" {
		method = http.MethodPost
	}
	req, err := http.NewRequestWithContext(t.Context(), method, "http://"+n.AdminAddr()+path, strings.NewReader(form))
	noError(t, err)
	req.Header.Set("Content-Type", "application/x-www-form-urlencoded")
	req.Header.Set("Sec-Fetch-Site", "same-origin")
	client := http.Client{Transport: &http.Transport{DisableKeepAlives: true}}
	response, err := client.Do(req)
	noError(t, err)
	defer response.Body.Close()
	body, err := io.ReadAll(response.Body)
	noError(t, err)
	shown := html.UnescapeString(regexp.MustCompile(`<[^>]*>`).ReplaceAllString(string(body), ""))
	for _, text := range texts {
		if !strings.Contains(shown, text) {
			t.Errorf("%s does not say %q", path, text)
		}
	}
	return string(body)
}

// attribute returns the group of an expression in a page.
func attribute(t *testing.T, page, expression string) string {
	t.Helper()
	match := regexp.MustCompile(expression).FindStringSubmatch(page)
	if match == nil {
		t.Fatalf("the page has no %s", expression)
	}
	return html.UnescapeString(match[1])
}

func startQuotaNode(t *testing.T) *Node {
	t.Helper()
	n := startNode(t, Options{}, "--addr", anyPort, "--admin-addr", anyPort)
	expectReply(t, n, "RL.POLICY.SET rate SCOPE rate LIMIT 50 WINDOW 23h", ":")
	expectReply(t, n, "RL.POLICY.SET day SCOPE day LIMIT 60 WINDOW 1d", ":")
	expectReply(t, n, "RL.POLICY.SET year SCOPE year LIMIT 100 WINDOW 12mo ALGO fixed-window", ":")
	expectReply(t, n, "RL.CHECK c1 COST 40", allowed)
	return n
}

func TestPageResetsQuotasOneByOne(t *testing.T) {
	n := startQuotaNode(t)
	expectReply(t, n, "RL.ALLOW c1 7 30d", "*")
	kept := []string{"20 of 60", "60 of 100", "6 of 7"}
	visit(t, n, "/v1/reset?client=c1", "-", "Buckets reset: 1.", "rate: 40 units were used", "50 of 50")
	visit(t, n, "/v1/reset?client=c1", "used=100", "Nothing was reset", "The counts of the policies day, year and RL.ALLOW stay")
	visit(t, n, "/v1/reset?key=c1", "-", "1 of 7 units are used")
	for _, form := range []string{"-", "used=", "used=many", "used=5"} {
		visit(t, n, "/v1/reset?client=c1&policy=year", form, "needs a confirmation", "40 of 100 units are used")
	}
	page := visit(t, n, "/?client=c1", "", kept...)
	if strings.Contains(page, "Reset limits") {
		t.Error("the page offers a reset that would change nothing")
	}
	page = visit(t, n, attribute(t, page, `href="([^"]*policy=year[^"]*confirm[^"]*)"`), "", "40 of 100 units are used")
	visit(t, n, "/?client=c1", "", kept...)
	form := "used=" + attribute(t, page, `name="used" value="(\d+)"`)
	visit(t, n, attribute(t, page, `id="confirmation"[^>]* action="([^"]*)"`), form,
		"Buckets reset: 1.", "year: 40 units were used", "100 of 100", "20 of 60")
}

func TestResetRefusesWhatItWouldIgnore(t *testing.T) {
	n := startQuotaNode(t)
	for _, query := range []string{"polcy=rate", "policy=", "policy=%zz", "policy=rate;x", "policy=rate&policy=day"} {
		expectJSON(t, n, "/v1/reset?client=c1&"+query, "{}", "400 ")
	}
	expectJSON(t, n, "/v1/reset?client=c1&policy=rat", "{}", "404 ")
	expectReply(t, n, "RL.RESET c1 POLICY ''", "-ERR")
	expectReply(t, n, "RL.CLIENT.SET a APIKEY one", ":")
	expectReply(t, n, "RL.CLIENT.SET b APIKEY two", ":")
	expectReply(t, n, "RL.RESET c1 POLICY * APIKEY 'one two'", "-ERR")
	expectReply(t, n, "RL.RESET c1 POLICY rate", ":1")
	visit(t, n, "/?client=c1", "", "20 of 60", "60 of 100")
}

func TestPageSearchesForARange(t *testing.T) {
	n := startPageNode(t)
	for _, query := range []string{"10.1.0.0%2F16", "+10.1.2.3%2F16+&tier=pro&endpoint=&attrs=", "2001:db8:7::%2F48"} {
		page := visit(t, n, "/?client="+query, "", "Range ", "No block covers this whole range")
		visit(t, n, attribute(t, page, `data-source="([^"]*)"`), "", "No block covers this whole range")
		visit(t, n, attribute(t, page, `action="(/v1/block[^"]*)"`), "for=1h", "The block was stored")
		page = visit(t, n, "/?client="+query, "", "Blocked.")
		visit(t, n, attribute(t, page, `action="(/v1/unblock[^"]*)"`), "-", "Blocks removed: 2")
	}
	visit(t, n, "/?client=10.1.0.0%2F33", "", "must be an IP address or a CIDR range")
	expectReply(t, n, "RL.CLIENT.SET 10.0.0.0/8 TIER pro", ":")
	visit(t, n, "/?client=10.0.0.0%2F8", "", "Client 10.0.0.0/8")
}

func TestPageSaysWhatItsNumbersCount(t *testing.T) {
	n := startQuotaNode(t)
	expectReply(t, n, "RL.CHECK c1 COST 20", denied)
	visit(t, n, "/?client=c1", "", "20 of 60 left")
	visit(t, n, "/", "", "wholimitdenials")
	visit(t, n, "/clients?usage=day", "", "40 of 60 used", "wholimitrequests")
	expectReply(t, n, "RL.POLICY.SET trial SCOPE trial MODE shadow LIMIT 1 WINDOW 1d", ":")
	expectReply(t, n, "RL.CHECK c2", allowed)
	expectReply(t, n, "RL.CHECK c2", allowed)
	visit(t, n, "/policies", "", "wholimitwould-be denials")
}

func TestPageFindsAClientByItsKey(t *testing.T) {
	n := startQuotaNode(t)
	expectReply(t, n, "RL.CLIENT.SET c1 APIKEY sk-canary", ":")
	route := attribute(t, visit(t, n, "/", ""), `id="by-key" method="post" action="([^"]*)"`)
	for i, page := range []string{
		visit(t, n, "/?client=sk-canary", "", "Client c1", "No record has this name", "60 of 100"),
		visit(t, n, "/live?client=sk-canary", "", "60 of 100"),
		visit(t, n, "/v1/reset?client=sk-canary", "-", "Client c1", "Buckets reset: 1"),
		visit(t, n, route, "api_key=sk-canary", "Client c1", "60 of 100"),
		visit(t, n, route, "api_key=sk-canary-2", "no record has this API key"),
	} {
		if strings.Contains(page, "sk-canary") {
			t.Errorf("page %d has the key", i)
		}
	}
}

func TestResetNamesTheRulesThatItCannotSearch(t *testing.T) {
	n := startNode(t, Options{}, "--addr", anyPort, "--admin-addr", anyPort)
	servertest.ExpectPut(t, "http://"+n.AdminAddr()+"/v1/envoy", `{domain: edge, descriptors: [
		{key: plan, value: free, descriptors: [{key: user, rate_limit: {unit: day, requests_per_unit: 5}}]},
		{key: org, descriptors: [{key: user, rate_limit: {unit: day, requests_per_unit: 5}}]},
		{key: api_key, rate_limit: {unit: day, requests_per_unit: 5}}]}`, http.StatusOK, "edge")
	expectReply(t, n, "RL.CLIENT.SET ada APIKEY secret", ":")
	expectJSON(t, n, "/v1/reset?client=ada", "{}", ": envoy:edge (by api_key), envoy:edge (by org, user). ")
	expectJSON(t, n, "/v1/reset?client=secret", "{}", ": envoy:edge (by org, user). ")
}
