package node

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"

	"github.com/rlserver/rlserver/internal/testing/servertest"
)

const (
	allowed = "*10\r\n:1"
	denied  = "*10\r\n:0"
)

// expectJSON asks a route as the command line does. A body makes it a POST. The status and the response,
// as one text, must have all texts.
func expectJSON(t *testing.T, n *Node, path, body string, texts ...string) {
	t.Helper()
	method := http.MethodGet
	if body != "" {
		method = http.MethodPost
	}
	req, err := http.NewRequestWithContext(t.Context(), method, "http://"+n.AdminAddr()+path, strings.NewReader(body))
	noError(t, err)
	req.Header.Set("Content-Type", "application/json")
	req.Close = true
	response, err := http.DefaultClient.Do(req)
	noError(t, err)
	defer response.Body.Close()
	text, err := io.ReadAll(response.Body)
	noError(t, err)
	for _, want := range texts {
		if got := response.Status + " " + string(text); !strings.Contains(got, want) {
			t.Errorf("%s does not say %q: %.2000s", path, want, got)
		}
	}
}

func TestBlockOfAnAddress(t *testing.T) {
	n := startPageNode(t)
	for word, requests := range map[string][]string{
		"10.1.1.1":         {"10.1.1.1", "carl ADDRESS 10.1.1.1", "carl ATTR address ::ffff:10.1.1.1"},
		"2001:db8:9::1":    {"2001:db8:9::/64", "2001:db8:9::2", "carl ADDRESS 2001:db8:9::3"},
		"::ffff:10.1.1.2":  {"10.1.1.2", "carl ADDRESS 10.1.1.2"},
		"2001:db8:a::/064": {"2001:db8:a::/064"}, // no address
	} {
		expectJSON(t, n, "/v1/block?client="+word, "{}", "until it is unblocked", `"outcome":"blocked"`)
		for _, request := range requests {
			expectReply(t, n, "RL.CHECK "+request, denied)
		}
		expectReply(t, n, "RL.CHECK carl ADDRESS 10.1.1.3", allowed)
		expectJSON(t, n, "/v1/unblock?client="+word, "{}", "Blocks removed", `"outcome":"passes"`)
		for _, request := range requests {
			expectReply(t, n, "RL.CHECK "+request, allowed)
		}
	}
}

func TestBlockOfARange(t *testing.T) {
	n := startPageNode(t)
	for _, query := range []string{"client=10.0.0.0/8", "policy=anonymous&bucket=10.0.0.0/8"} {
		expectJSON(t, n, "/v1/block?"+query, "{}", "400 ", "would deny every address in it")
		expectJSON(t, n, "/v1/explain?"+query, "", `"block":{"possible":false`)
	}
	expectJSON(t, n, "/v1/explain?range=10.0.0.0/8", "", `"outcome":"not_found"`, `"block":{"possible":true`)
	expectJSON(t, n, "/v1/block?range=10.9.9.9/8", `{"for": "1h"}`, "ATTR address 10.0.0.0/8", "It ends at")
	expectJSON(t, n, "/v1/block?range=10.2.0.0/16", `{"for": "1h"}`, `"changed":2`)
	servertest.ExpectPut(t, "http://"+n.AdminAddr()+"/v1/policies", pagePolicies, http.StatusOK, "block:10.0.0.0/8 stays")
	expectReply(t, n, "RL.CHECK 10.1.2.3", denied)
	expectReply(t, n, "RL.CHECK carl ADDRESS 10.1.2.3", denied)
	_, page := servertest.HTTPGet(t, "http://"+n.AdminAddr()+"/policies", "", "")
	if !strings.Contains(page, "block:10.2.0.0/16") || strings.Contains(page, "block-address:") {
		t.Errorf("the page does not list each block once:\n%s", page)
	}
	if !strings.Contains(page, `block:10.0.0.0/8</bdi></td><td class="number">2<span`) {
		t.Errorf("the page does not add up the denials of a block's two policies:\n%s", page)
	}

	expectJSON(t, n, "/v1/unblock?client=10.2.0.1", "{}", `"changed":0`,
		"The policy block:10.2.0.0/16 still blocks", "The policy block-address:10.0.0.0/8 still blocks")
	expectJSON(t, n, "/v1/unblock?client=10.0.0.0/8", "{}", `"changed":0`)
	expectJSON(t, n, "/v1/unblock?range=10.2.0.0/16", "{}", `"changed":2`, "block:10.0.0.0/8 still blocks")
	expectJSON(t, n, "/v1/unblock?range=10.0.0.0/8", "{}", `"changed":2`, `"outcome":"not_found"`)
	expectReply(t, n, "RL.CHECK carl ADDRESS 10.2.0.1", allowed)

	expectJSON(t, n, "/v1/block?range=2001:db8:9::1/128", "{}", `"outcome":"blocked"`)
	expectReply(t, n, "RL.CHECK carl ADDRESS 2001:db8:9::1", denied)
	expectReply(t, n, "RL.CHECK carl ADDRESS 2001:db8:9::2", allowed)
	servertest.ExpectPut(t, "http://"+n.AdminAddr()+"/v1/policies", pagePolicies, http.StatusOK, "block and exempt stay (2)")
}

func TestBlockOfAList(t *testing.T) {
	n := startPageNode(t)
	const size = 3000
	list := []string{"2001:db8:9::1"}
	for i := 1; i < size; i++ {
		list = append(list, fmt.Sprintf("10.%d.%d.%d", i>>16, i>>8&255, i&255))
	}
	body, err := json.Marshal(map[string]any{"addresses": list})
	noError(t, err)
	expectJSON(t, n, "/v1/block?list=drop", string(body), `"changed":2`, `"outcome":"blocked"`)
	expectReply(t, n, "RL.CHECK 10.0.1.1", denied)
	expectReply(t, n, "RL.CHECK carl ADDRESS 2001:db8:9::2", denied)
	expectJSON(t, n, "/v1/unblock?client=10.0.1.1", "{}", "The policy blocklist:drop still blocks", `"query":"list=drop"`)

	expectJSON(t, n, "/v1/block?list=drop", `{"addresses": ["172.16.0.0/12", "carl"]}`, "400 ", "item 2 of the list")
	expectJSON(t, n, "/v1/block?list=drop", `{"addresses": ["172.16.0.0/12"]}`, `"changed":2`)
	expectReply(t, n, "RL.CHECK 10.0.1.1", allowed)
	expectReply(t, n, "RL.CHECK carl ADDRESS 172.17.0.1", denied)
	expectJSON(t, n, "/v1/unblock?list=drop", "{}", `"changed":2`, "No list has this name")
	expectReply(t, n, "RL.CHECK carl ADDRESS 172.17.0.1", allowed)
}

func TestSubjectErrors(t *testing.T) {
	n := startPageNode(t)
	expectReply(t, n, "RL.POLICY.SET blocklist:taken CLIENT x LIMIT 1 WINDOW 1s", ":")
	expectReply(t, n, "RL.POLICY.SET rooms PER hotel,room LIMIT 1 WINDOW 1s", ":")
	for _, test := range []struct{ path, body, want string }{
		{"/v1/explain?key=a&client=a", "", "cannot be combined"},
		{"/v1/explain?range=10.0.0.0/33", "", "must be an IP address or a CIDR range"},
		{"/v1/explain?bucket=a", "", "needs its policy"},
		{"/v1/explain?policy=envoy:none&bucket=a=b", "", "404 "},
		{"/v1/explain?policy=rooms&bucket=hotel=ritz", "", "a whole value for each name"},
		{"/v1/explain?policy=rooms", "", "needs a bucket"},
		{"/v1/block?key=a", "{}", "RL.ALLOW ignores policies"},
		{"/v1/block?list=a:b", `{"addresses": ["10.0.0.1"]}`, "the name of a list"},
		{"/v1/block?list=a", "{}", "1 to 1000000 addresses"},
		{"/v1/block?list=taken", `{"addresses": ["10.0.0.1"]}`, "is no block"},
		{"/v1/block?client=a", `{"addresses": ["10.0.0.1"]}`, "need the name of a list"},
		{"/v1/block?client=a", `{"fro": "1h"}`, "the body must be"},
		{"/v1/block?client=a&dry_run=true", "{}", "dry_run"},
		{"/v1/reset?range=10.0.0.0/8", "{}", "has no buckets"},
		{"/client/grant?client=a", "{}", "cross-origin"},
	} {
		expectJSON(t, n, test.path, test.body, test.want)
	}
	expectReply(t, n, "RL.CHECK a", allowed)
}

func TestResetLeavesSharedBuckets(t *testing.T) {
	n := startNode(t, Options{}, "--addr", anyPort, "--admin-addr", anyPort)
	for _, words := range []string{"all PER -", "tiers PER tier", "regions PER region", "own PER client,region"} {
		name, _, _ := strings.Cut(words, " ")
		expectReply(t, n, "RL.POLICY.SET "+words+" SCOPE "+name+" LIMIT 1 WINDOW 23h", ":")
	}
	const request = "RL.CHECK ann TIER free ATTR region eu"
	expectReply(t, n, request, allowed)
	expectReply(t, n, request, denied)
	expectJSON(t, n, "/v1/reset?client=free", "{}", `"changed":0`, "Others share the empty bucket of")
	expectJSON(t, n, "/v1/reset?client=ann&tier=free&attrs=region%3Deu", "{}", `"changed":1`, `"reset":{"possible":false`,
		"Others share the empty bucket of the policies all, regions, tiers")
	expectJSON(t, n, "/v1/reset?client=eu", "{}", `"changed":1`)
	expectJSON(t, n, "/v1/reset?policy=tiers&bucket=tier%3Dfree", "{}", `"changed":1`)
	expectReply(t, n, request, denied)
	expectJSON(t, n, "/v1/reset?policy=all&bucket=(all)", "{}", `"changed":1`)
	expectReply(t, n, request, allowed)
}

func TestOffersOnlyWhatHasAnEffect(t *testing.T) {
	n := startPageNode(t)
	const none = `"unblock":{"possible":false},"reset":{"possible":false}`
	expectJSON(t, n, "/v1/explain?client=carl", "", `"block":{"possible":true},`+none)
	expectJSON(t, n, "/v1/explain?client=ann", "", "the exemption partners lifts its scope", none)
	expectJSON(t, n, "/v1/explain?client=eve", "", "No block names only this client. To lift banned")
	expectJSON(t, n, "/v1/explain?key=typo", "", `"outcome":"not_found"`, "RL.ALLOW ignores policies", none)

	expectReply(t, n, "RL.POLICY.SET closed LIMIT 0 PER - ENDPOINT /closed", ":")
	expectJSON(t, n, "/v1/explain?policy=closed&bucket=(all)", "", `"outcome":"blocked"`, `"unblock":{"possible":false`)

	expectReply(t, n, "RL.ALLOW dora 1 100d", "*")
	expectJSON(t, n, "/v1/block?client=dora", `{"for": "1h"}`, "RL.ALLOW ignores policies")

	expectReply(t, n, "RL.POLICY.SET logins SCOPE logins PER address LIMIT 1 WINDOW 100d", ":")
	expectReply(t, n, "RL.CHECK x ADDRESS 10.0.0.1", allowed)
	expectJSON(t, n, "/v1/block?client=10.0.0.1", `{"for": "1h"}`, "200 ")
	expectJSON(t, n, "/v1/unblock?client=10.0.0.1", "{}", "A limit or a penalty of the policy logins still denies it")
	expectReply(t, n, "RL.POLICY.SET pause EXEMPT EXPIRES 1h", ":")
	expectJSON(t, n, "/v1/explain?policy=logins&bucket=address%3D10.0.0.1", "", "Exempt.", "lifted by an exemption")
}

func TestDomainRulesInTheSearch(t *testing.T) {
	n := startNode(t, Options{}, "--addr", anyPort, "--admin-addr", anyPort)
	servertest.ExpectPut(t, "http://"+n.AdminAddr()+"/v1/envoy", `{domain: edge, descriptors: [
		{key: user, value: mallory, rate_limit: {unit: day, requests_per_unit: 0}},
		{key: user, rate_limit: {unit: day, requests_per_unit: 5}},
		{key: bot, rate_limit: {unit: day, requests_per_unit: 0}},
		{key: api_key, rate_limit: {unit: day, requests_per_unit: 5}}]}`, http.StatusOK, "edge")
	const domain = "/v1/explain?policy=envoy:edge&bucket="
	expectJSON(t, n, "/v1/explain?client=ada", "", `"outcome":"not_found"`)
	expectJSON(t, n, "/v1/explain?client=mallory", "", "Denied. Waiting does not help.", "only a higher limit helps")
	expectJSON(t, n, domain+"user%3Dada", "", "is allowed by the policy envoy:edge.", "5 of 5", "policies: true")
	expectJSON(t, n, domain+"api_key%3Dsecret", "", `"name":"api_key=sha256:2bb80d53`)
	expectJSON(t, n, domain+"%231-0000000000000000", "", `"outcome":"not_found"`)
	expectJSON(t, n, domain+"plan%3Dfree", "", "400 ", "no rule of domain")
}
