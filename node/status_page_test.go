package node

import (
	"html"
	"io"
	"net/http"
	"strings"
	"testing"

	"github.com/rlserver/rlserver/internal/testing/servertest"
)

const pagePolicies = `policies:
  - {name: office, exempt: true, attr: {address: [198.51.100.0/24, "2001:db8:1::/48"]}}
  - {name: partners, exempt: true, scope: blocks, client: [ann, bob]}
  - {name: abuse, limit: 0, scope: blocks, attr: {address: [203.0.113.0/24, "2001:db8:2::7"]}}
  - {name: banned, limit: 0, scope: blocks, client: [eve, mallory]}
  - {name: network, limit: 0, scope: blocks, client: 192.0.2.0/24}
  - {name: anonymous, limit: 60, window: 100d}
  - {name: logins, scope: logins, endpoint: "POST /login*", prefix4: 24, prefix6: 48, limit: 1, window: 100d}
`

func startPageNode(t *testing.T) *Node {
	t.Helper()
	n := startNode(t, Options{}, "--addr", anyPort, "--admin-addr", anyPort)
	servertest.ExpectPut(t, "http://"+n.AdminAddr()+"/v1/policies", pagePolicies, http.StatusOK, "+ office")
	return n
}

// expectPage opens a path on the admin port, or posts a form if the path is one of the page's buttons.
// The page that follows must have all texts.
func expectPage(t *testing.T, n *Node, path string, texts ...string) {
	t.Helper()
	method, form := http.MethodGet, ""
	if strings.HasPrefix(path, "/v1/block?") || strings.HasPrefix(path, "/v1/unblock?") {
		method, form = http.MethodPost, "for=1h"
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
	for _, text := range texts {
		if !strings.Contains(html.UnescapeString(string(body)), text) {
			t.Errorf("%s does not say %q", path, text)
		}
	}
}

func TestPageExplainsAddresses(t *testing.T) {
	n := startPageNode(t)
	expectPage(t, n, "/?client=198.51.100.7", "Exempt. The next request is allowed by", `exempt</td><td class="number" data-label="left">–<`)
	expectPage(t, n, "/?client=203.0.113.7", "Blocked until")
	expectPage(t, n, "/?client=2001:DB8:2::7", "Blocked until", "counts as the client 2001:db8:2::/64")
	expectPage(t, n, "/?client=2001:db8:2::/64", "The next request is allowed by", "search for a full address")

	expectReply(t, n, "RL.CHECK 2001:db8:3::/64", "*")
	expectReply(t, n, "RL.CHECK 2001:db8:3::1 COST 5", "*")
	expectPage(t, n, "/?client=2001:db8:3::1", "59 of 60")
	const exactName = "/?attrs=address%3D2001%3Adb8%3A3%3A%3A1&client=2001%3Adb8%3A3%3A%3A1"
	const link = "/?bucket=2001%3Adb8%3A3%3A%3A1&client=2001%3Adb8%3A3%3A%3A1&policy=anonymous"
	expectPage(t, n, link, "55 of 60")
	expectPage(t, n, exactName, "55 of 60")
}

func TestPageFindsAGroupOfAddresses(t *testing.T) {
	n := startPageNode(t)
	expectReply(t, n, "RL.CHECK 10.0.0.1 ENDPOINT 'POST /login'", "*10\r\n:1")
	expectReply(t, n, "RL.CHECK 10.0.0.2 ENDPOINT 'POST /login'", "*10\r\n:0")
	const group = "?bucket=10.0.0.0%2F24&client=10.0.0.0%2F24&policy=logins"
	expectPage(t, n, "/", `href="/`+group)
	expectPage(t, n, "/"+group, "Denied.", "0 of 1")
	expectPage(t, n, "/v1/block"+group, "would deny every address in it")
	visit(t, n, "/v1/reset"+group, "used=1", "Buckets reset: 1")
	expectReply(t, n, "RL.CHECK 10.0.0.2 ENDPOINT 'POST /login'", "*10\r\n:1")
}

func TestPageLinksABucketOfPerAddress(t *testing.T) {
	n := startPageNode(t)
	expectReply(t, n, "RL.POLICY.SET nets SCOPE nets PER address PREFIX6 48 LIMIT 1 WINDOW 100d", ":")
	expectReply(t, n, "RL.CHECK carl ADDRESS 2001:db8:5::1", "*10\r\n:1")
	const link = "/?bucket=address%3D2001%3Adb8%3A5%3A%3A%2F48&policy=nets"
	expectPage(t, n, "/clients", `href="`+link)
	expectPage(t, n, link, "Denied.", "0 of 1")
	expectReply(t, n, "RL.RESET carl POLICY nets ATTR address 2001:db8:5::1", ":1")
	expectPage(t, n, link, "The next request is allowed by")
}

func TestExemptionLiftsOtherRequestsOnThePage(t *testing.T) {
	n := startPageNode(t)
	expectReply(t, n, "RL.CHECK carl ENDPOINT 'POST /login'", "*10\r\n:1")
	expectReply(t, n, "RL.POLICY.SET probes EXEMPT ENDPOINT /health", ":")
	expectPage(t, n, "/?client=carl&endpoint=/health", "Denied for some requests")
	expectReply(t, n, "RL.POLICY.SET pause EXEMPT EXPIRES 1h", ":")
	expectPage(t, n, "/?client=carl", "Exempt. The next request is allowed by")
	expectReply(t, n, "RL.POLICY.SET ban LIMIT 0 CLIENT carl ENDPOINT /shop", ":")
	expectPage(t, n, "/?client=carl", "Denied for some requests")
}

func TestPageSaysWhatBlockAndUnblockLeave(t *testing.T) {
	n := startPageNode(t)
	expectPage(t, n, "/v1/block?client=ann", "the exemption partners lifts its scope", "The next request is allowed by")
	expectPage(t, n, "/v1/block?client=198.51.100.7", "The block was stored.", "Blocked.")
	for client, policy := range map[string]string{"eve": "banned", "192.0.2.7": "network", "203.0.113.7": "abuse"} {
		expectPage(t, n, "/v1/block?client="+client, "The block was stored.")
		expectPage(t, n, "/v1/unblock?client="+client, "The policy "+policy+" still blocks", "Blocked until")
	}
	expectPage(t, n, "/v1/unblock?client=192.0.2.0/24", "nothing was removed. The policy network still blocks")

	expectPage(t, n, "/v1/block?client=2001:db8:3::1", "Blocked.", "block:2001:db8:3::/64")
	expectReply(t, n, "RL.POLICY.SET one LIMIT 0 CLIENT 2001:DB8:3:0::2", ":")
	expectPage(t, n, "/v1/unblock?client=2001:db8:3::2", "Blocks removed: 3.", "The next request is allowed by")
}

func TestExemptRequestsAreCounted(t *testing.T) {
	n := startPageNode(t)
	for _, request := range []string{"a ATTR address 198.51.100.1", "b ATTR address 198.51.100.2", "eve", "192.0.2.7"} {
		expectReply(t, n, "RL.CHECK "+request, "*")
	}
	expectPage(t, n, "/metrics",
		`rlserver_policy_decisions_total{outcome="exempt"} 2`,
		`rlserver_policy_answers_total{answer="exempt",policy="office"} 2`,
		`rlserver_policy_answers_total{answer="denied",policy="banned"} 1`,
		`rlserver_policy_answers_total{answer="denied",policy="network"} 1`)
	expectPage(t, n, "/policies", `2001:db8:1::/48</bdi></td><td><bdi class="rule amount">`)
}

func TestPageShowsRecordsAndSharedBuckets(t *testing.T) {
	n := startNode(t, Options{}, "--addr", anyPort, "--admin-addr", anyPort)
	const quota = " SCOPE quota BUCKET yearly WINDOW 12mo ALGO fixed-window"
	for _, command := range []string{
		"RL.POLICY.SET free TIER free LIMIT 1 WINDOW 100d",
		"RL.POLICY.SET free-year TIER free LIMIT 10" + quota,
		"RL.POLICY.SET pro-year TIER pro LIMIT 100" + quota,
		"RL.CLIENT.SET acme TIER free ATTR note <b> APIKEY secret ANCHOR 2024-01-05",
	} {
		expectReply(t, n, command, ":")
	}
	expectReply(t, n, "RL.CHECK 192.0.2.7 APIKEY secret", "*10\r\n:1")
	expectReply(t, n, "RL.CLIENT.SET acme TIER pro", ":")
	expectReply(t, n, "RL.GRANT acme 50 POLICY yearly", "*2")
	expectReply(t, n, "RL.CHECK acme COST 29", "*10\r\n:1")
	// The policy free is used up, but the record keeps it from applying.
	expectPage(t, n, "/?client=acme&tier=free", "The next request is allowed by", "120 of 150", ">pro<", "note=<b>", "2024-01-05",
		"1, with SHA-256 2bb80d53…", "50 more units of yearly until", "per client, bucket yearly; for TIER pro")
	expectPage(t, n, "/metrics", "\nrlserver_client_records 1\n")

	// Without a record, either plan may apply.
	expectReply(t, n, "RL.CHECK bob TIER pro COST 30", "*10\r\n:1")
	expectPage(t, n, "/?client=bob", "Denied for some requests", "0 of 10<", "70 of 100")
	expectPage(t, n, "/clients", `href="/?bucket=bob&client=bob&policy=pro-year"`)
	visit(t, n, "/v1/reset?client=bob&policy=yearly", "used=30", "Buckets reset: 1")
}

func TestPageSelectsThePlanOfOtherEndpoints(t *testing.T) {
	n := startNode(t, Options{}, "--addr", anyPort, "--admin-addr", anyPort)
	const search = " ENDPOINT /search/* BUCKET search WINDOW 100d"
	expectReply(t, n, "RL.POLICY.SET anyone LIMIT 10"+search, ":")
	expectReply(t, n, "RL.POLICY.SET pro TIER pro LIMIT 100"+search, ":")
	expectReply(t, n, "RL.CLIENT.SET acme TIER pro", ":")
	expectReply(t, n, "RL.CHECK acme ENDPOINT /search/a COST 30", "*10\r\n:1")
	expectPage(t, n, "/?client=acme", "is allowed by the policy pro.", "70 of 100")
}
