package harness

import (
	"io"
	"net/http"
	"regexp"
	"strings"
	"testing"

	"github.com/rlserver/rlserver/internal/testing/servertest"
)

// SecretLimit is the limit of each SecretWay, for a year.
const SecretLimit = 10

// SecretWay is one way in which a visitor's secret selects a bucket.
type SecretWay struct {
	Name   string // of the policy, or envoy:DOMAIN
	Secret string // it begins with canary, and is short unless only its length shows it
	policy string // the further words of RL.POLICY.SET

	// $ stands for the secret in these.
	path, body string
	header     map[string]string
}

// SecretWays returns the ways, which differ in their secrets.
func SecretWays() []SecretWay {
	forward := func(name, secret, policy, query, uri, header, value string) SecretWay {
		return SecretWay{name, secret, policy, "/v1/forward-auth?" + query + "&tier=text:" + name, "", map[string]string{
			"X-Forwarded-For": "192.0.2.1", "X-Forwarded-Method": "GET", "X-Forwarded-Uri": uri, header: value,
		}}
	}
	check := func(name, secret, per, attr string) SecretWay {
		body := `{"client": "app", "tier": "` + name + `", "attrs": {"` + attr + `": "$"}}`
		return SecretWay{Name: name, Secret: secret, policy: "PER " + per, path: "/v1/check", body: body}
	}
	envoy := func(domain, secret, key, value string) SecretWay {
		body := `{"domain": "` + domain + `", "descriptors": [{"entries": [{"key": "` + key + `", "value": "` + value + `"}]}]}`
		return SecretWay{Name: "envoy:" + domain, Secret: secret, path: "/json", body: body}
	}
	const byAddress = "client=address"
	return []SecretWay{
		forward("header", "canary-a", "", "client=header:X-Api-Key", "/", "X-Api-Key", "$"),
		forward("bearer", "canary-b", "", "client=header:X-Authorization", "/", "X-Authorization", "Bearer $"),
		forward("stand-in", "canary-n", "PER User ANCHOR 2024-01-01", "client=header:X-Api-Key", "/", "X-Api-Key", "$"),
		forward("copied", "canary-c", "PER team", byAddress+"&attr.team=header:X-Auth-Token", "/", "X-Auth-Token", "$"),
		forward("query", "canary-d", "PER query.key", byAddress, "/?key=$", "Accept", "*/*"),
		forward("long-query", "canary-e-7f3K9xQ2", "PER query.q", byAddress, "/?q=$", "Accept", "*/*"),
		forward("segment", "canary-f-7f3K9xQ2", "ENDPOINT /hooks/* PER path.1", byAddress, "/hooks/$", "Accept", "*/*"),
		forward("endpoint", "canary-g-7f3K9xQ2", "PER endpoint", byAddress, "/hooks/$/run", "Accept", "*/*"),
		check("token", "canary-h", "token", "token"),
		check("session", "canary-i", "client,session_id", "session_id"),
		check("attribute", "canary-j", "api_key", "api_key"),
		envoy("key", "canary-k", "api_key", "$"),
		envoy("cookie", "canary-l", "cookie", "$"),
		envoy("path", "canary-m-7f3K9xQ2", "path", "/hooks/$?v=2"),
	}
}

// SetSecretWays stores the policies and domains of all ways, and waits until the nodes have them.
func SetSecretWays(t *testing.T, nodes ...*Node) {
	t.Helper()
	var domains []string
	for _, way := range SecretWays() {
		if name, isDomain := strings.CutPrefix(way.Name, "envoy:"); isDomain {
			key := strings.Replace(name, "key", "api_key", 1)
			domains = append(domains, "domain: "+name+"\ndescriptors: [{key: "+key+", rate_limit: {unit: year, requests_per_unit: 10}}]\n")
			continue
		}
		words := "TIER " + way.Name + " BUCKET " + way.Name + " LIMIT 10 WINDOW 1y ALGO fixed-window " + way.policy
		if reply := nodes[0].Do(t, "RL.POLICY.SET "+way.Name+" "+strings.TrimSpace(words)); !strings.HasPrefix(reply, ":") {
			t.Fatalf("%s: %s", way.Name, reply)
		}
	}
	servertest.ExpectPut(t, "http://"+nodes[0].AdminAddr+"/v1/envoy", strings.Join(domains, "---\n"), http.StatusOK, "path")
	nodes[0].Do(t, "RL.POLICY.SET last LIMIT 1 WINDOW 1s TIER nobody")
	WaitPolicy(t, nodes, "last")
}

var deniedCheck = regexp.MustCompile(`"allowed": ?(false|0)`)

// Send makes a request with the way's secret, and reports whether it is allowed.
func (w *SecretWay) Send(t *testing.T, client *http.Client, s *Server) bool {
	t.Helper()
	method := http.MethodPost
	if w.body == "" {
		method = http.MethodGet
	}
	body := strings.NewReader(strings.ReplaceAll(w.body, "$", w.Secret))
	request, err := http.NewRequestWithContext(t.Context(), method, "http://"+s.HTTPAddr+w.path, body)
	if err != nil {
		t.Fatal(err)
	}
	request.Header.Set("Content-Type", "application/json")
	for name, value := range w.header {
		request.Header.Set(name, strings.ReplaceAll(value, "$", w.Secret))
	}
	response, err := client.Do(request)
	if err != nil {
		t.Fatal(err)
	}
	defer response.Body.Close()
	reply, err := io.ReadAll(response.Body)
	denied := response.StatusCode == http.StatusTooManyRequests || deniedCheck.Match(reply)
	if err != nil || !denied && response.StatusCode != http.StatusOK || strings.Contains(string(reply), w.Secret) {
		t.Fatalf("%s: %s %s %v", w.Name, response.Status, reply, err)
	}
	return !denied
}

// Passes sends requests until one is denied, and returns how many were allowed.
func (w *SecretWay) Passes(t *testing.T, client *http.Client, s *Server) (n int) {
	t.Helper()
	for n <= SecretLimit && w.Send(t, client, s) {
		n++
	}
	return n
}
