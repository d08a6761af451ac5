package upgrade_test

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"regexp"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/rlserver/rlserver/internal/testing/servertest"
)

// features is what a test has stored with the features of levels 4 to 6.
type features struct {
	buckets []*bucket
	lasting []exchange // requests that change nothing, and whose replies depend on the stored state
	endings []exchange // requests that end that state
	domains []string
}

// exchange is a command, and a pattern for the first values of its reply.
type exchange struct{ command, want string }

// flags returns the flags that useFeatures needs.
func (bin binaries) flags() []string {
	if bin.level < 5 {
		return nil
	}
	return []string{"--http-addr", "127.0.0.1:0"}
}

// useFeatures stores reservations, debt, leases, penalties, a block, calendar quotas and Envoy domains
// through n, and calls addCustomers, if the release has these features. All names start with prefix.
func useFeatures(t *testing.T, bin binaries, n *node, prefix string) *features {
	t.Helper()
	f := new(features)
	if bin.level < 5 {
		return f
	}
	set := func(name, words string) {
		n.retry(t, strings.Fields(fmt.Sprintf("RL.POLICY.SET %[1]s-%[2]s TIER %[1]s-%[2]s %[3]s", prefix, name, words))...)
	}
	set("block", "LIMIT 0 EXPIRES 30d")
	set("penalty", "LIMIT 1 WINDOW 1h PENALTY 30d")
	set("tokens", "LIMIT 100 WINDOW "+window+" COST tokens")
	// The anchor keeps the window's end far from the test.
	anchor := time.Now().AddDate(0, -2, 0).Format("2006-01") + "-15"
	set("quota", "LIMIT 1000 WINDOW 1y ALGO fixed-window ZONE Europe/Berlin ANCHOR "+anchor)
	f.lasting = append(f.lasting, exchange{"RL.CHECK mallory TIER " + prefix + "-block", `0 0 0 259\d{7}`})
	f.addDomains(t, bin, n, prefix)
	if bin.level >= 6 {
		f.addCustomers(t, bin, n, prefix)
	}

	for i := range 6 { // enough for every node to own some
		key := fmt.Sprint(prefix, "-", i)
		f.addLasting(t, n, prefix, key)
		f.buckets = append(f.buckets,
			newBucket(1000, "RL.CHECK", key, "TIER", prefix+"-quota"),
			newSettledBucket(key+"-settled"),
			newEnvoyBucket(prefix+"-all", key, 1000),
			newEnvoyBucket(prefix+"-allowed", key, 10))
	}
	return f
}

// addLasting starts a penalty and four kinds of reservation.
func (f *features) addLasting(t *testing.T, n *node, prefix, key string) {
	t.Helper()
	held := "RL.ALLOW " + key + "-held 100 " + window
	debt := "RL.ALLOW " + key + "-debt 10 " + window
	lease := "RL.ALLOW " + key + "-lease 1 1h ALGO concurrency"
	tokens := "RL.CHECK " + key + " TIER " + prefix + "-tokens"
	penalty := "RL.CHECK " + key + " TIER " + prefix + "-penalty"
	for _, command := range []string{
		held + " COST 40 ID a",
		debt + " COST 5 ID a", debt + " COST 15 ID a",
		lease + " ID a",
		tokens + " ATTR tokens 30 ID a",
		penalty, penalty,
	} {
		n.retry(t, strings.Fields(command)...)
	}
	f.lasting = append(f.lasting,
		exchange{held + " COST 0", "1 100 60"}, // first, because the retry would restore a lost bucket
		exchange{held + " COST 40 ID a", "1 100 60"},
		exchange{debt + " PEEK", `0 10 0 189\d{8}`}, // six units return in 219.6 days
		exchange{lease + " ID b", "0 1 0"},
		exchange{tokens + " ATTR tokens 0", "1 100 70"},
		exchange{tokens + " ATTR tokens 30 ID a", "1 100 70"},
		exchange{penalty + " PEEK", `0 1 0 259\d{7}`}) // a peek cannot start a lost penalty again
	f.endings = append(f.endings,
		exchange{held + " COST 5 ID a END", "1 100 95"},
		exchange{debt + " COST 4 ID a END", "1 10 6"},
		exchange{lease + " ID a END", "1 1 1"},
		exchange{tokens + " ATTR tokens 2 ID a END", "1 100 98"})
}

// addDomains stores a domain for each way of charging descriptors, because each has its own forwarded
// operation.
func (f *features) addDomains(t *testing.T, bin binaries, n *node, prefix string) {
	t.Helper()
	// Fixed windows count from 1970. Choose one that does not end tonight.
	days := int64(366)
	if (time.Now().Unix()/86400+1)%days == 0 {
		days = 365
	}
	const domain = "domain: %s\n%sdescriptors: [{key: user, rate_limit: {unit: day, unit_multiplier: %d, %s}}]\n"
	for _, text := range []string{
		fmt.Sprintf(domain, prefix+"-all", "", days, "requests_per_unit: 1000"),
		fmt.Sprintf(domain, prefix+"-allowed", "charge: allowed\n", days, "requests_per_unit: 10, algo: token-bucket"),
	} {
		run(t, bin.released, "envoy", "apply", "--keep", "--url", n.adminURL(t), servertest.WriteFile(t, "domain.yaml", text))
		f.domains = append(f.domains, text)
	}
}

// newSettledBucket returns a bucket whose requests reserve and then settle. If the owner forgets an ID
// in between, the request is charged twice.
func newSettledBucket(key string) *bucket {
	var ids atomic.Int64
	return &bucket{name: key, limit: 100_000, ask: func(n *node, cost int) (decision, error) {
		id := strconv.FormatInt(ids.Add(1), 10)
		reserve := []string{"RL.ALLOW", key, "100000", window, "ALGO", "sliding-log", "COST", strconv.Itoa(cost), "ID", id}
		if _, err := n.decide(reserve...); err != nil {
			return decision{}, err
		}
		return n.decide(append(reserve, "END")...)
	}}
}

// newEnvoyBucket returns the bucket of a user in a domain of addDomains.
func newEnvoyBucket(domain, user string, limit int64) *bucket {
	const call = `{"domain": %q, "descriptors": [{"entries": [{"key": "user", "value": %q}], "hitsAddend": %d}]}`
	return &bucket{name: domain + " " + user, limit: limit, ask: func(n *node, cost int) (decision, error) {
		return n.askEnvoy(fmt.Sprintf(call, domain, user, cost))
	}}
}

// askEnvoy sends a call with one descriptor to /json.
func (n *node) askEnvoy(call string) (decision, error) {
	url, err := n.url("http-addr")
	if err != nil {
		return decision{}, err
	}
	ctx, cancel := context.WithTimeout(context.Background(), waitTimeout)
	defer cancel()
	request, err := http.NewRequestWithContext(ctx, http.MethodPost, url+"/json", strings.NewReader(call))
	if err != nil {
		return decision{}, err
	}
	response, err := http.DefaultClient.Do(request)
	if err != nil {
		return decision{}, err
	}
	defer response.Body.Close()
	var reply struct {
		Statuses []struct{ LimitRemaining int64 }
	}
	if err := json.NewDecoder(response.Body).Decode(&reply); err != nil || len(reply.Statuses) != 1 {
		return decision{}, fmt.Errorf("/json answered %s", response.Status)
	}
	d := decision{remaining: reply.Statuses[0].LimitRemaining}
	if response.StatusCode == http.StatusOK {
		d.allowed = 1
	}
	return d, nil
}

// check checks through every node that the IDs, penalties and the block still hold.
func (f *features) check(t *testing.T, nodes []*node) {
	t.Helper()
	for _, n := range nodes {
		for _, e := range f.lasting {
			e.check(t, n)
		}
	}
}

// checkAndEnd also checks the domains on the first node, and settles the reservations.
func (f *features) checkAndEnd(t *testing.T, nodes []*node) {
	t.Helper()
	f.check(t, nodes)
	for _, text := range f.domains {
		must(t, matches(nodes[0].http(t, http.MethodGet, "/v1/envoy", ""), regexp.QuoteMeta(text)))
	}
	for i, e := range f.endings {
		e.check(t, nodes[i%len(nodes)])
	}
}

func (e exchange) check(t *testing.T, n *node) {
	t.Helper()
	reply, err := n.retry(t, strings.Fields(e.command)...).ToAny()
	must(t, err)
	if err := matches(fmt.Sprint(reply), `^\[`+e.want+" "); err != nil {
		t.Errorf("%s: %s: %v", n.name, e.command, err)
	}
}
