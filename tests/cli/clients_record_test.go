package cli_test

import (
	"crypto/sha256"
	"fmt"
	"html"
	"net/url"
	"regexp"
	"strings"
	"testing"

	"github.com/rlserver/rlserver/internal/testing/servertest"
	"github.com/rlserver/rlserver/tests/harness"
)

func TestChangeAPlanAndRotateAKey(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T) {
		nodes := clusterWithGateway(t)
		a, b, c := nodes[0], nodes[1], nodes[2]
		expectRun(t, a, "policies apply "+fileWith(t, "policies.yaml", shopPolicies), 0)
		oldKey, newKey := fileWith(t, "old", "\ufeffold-secret\r\n"), fileWith(t, "new", "new-secret")
		newHash := fmt.Sprintf("%x", sha256.Sum256([]byte("new-secret")))

		expectRun(t, a, "clients set acme --attr region=eu --anchor "+midMonth+" --add-key-file "+oldKey, 0, "^Created")
		expectReply(t, a, "RL.CHECK x APIKEY old-secret COST 100", "[:1 :1000 :900 ")
		expectRun(t, b, "clients set acme --tier pro --add-key-file "+newKey, 0, "^Changed", newHash)
		expectReply(t, b, "RL.CHECK x APIKEY new-secret", "[:1 :5000 :4899 ")
		expectRun(t, c, "clients set acme --revoke-key-file "+oldKey, 0, "^Changed")
		expectReply(t, c, "RL.CHECK x APIKEY old-secret", "[:1 :1000 :999 ")
		expectRun(t, a, "clients set acme --tier pro", 0, "already had")
		expectRun(t, a, "grant acme 1500 --policy monthly", 0)

		for flags, want := range map[string]string{
			"acme --revoke-key-file " + oldKey:          "does not have the key",
			"acmee --revoke-key-file " + newKey:         "does not have the key",
			"acmee --add-key-file " + newKey:            "API key",
			"acme --revoke-hash 00000000":               "matches 0",
			"acme --revoke-hash new-secret":             "hex digits, got 10 bytes",
			"acme --add-key-file new-secret":            "cannot be read",
			"acme --add-key-file=":                      "cannot be read",
			"acme --add-key-file -":                     "one line",
			"acme --add-key-file - --revoke-key-file -": "only one key",
			"acme --anchor 2026-02-30":                  "2026-02-30",
			"acme --attr region":                        "name=value",
			"acme --attr api_key=new-secret":            "api_key",
			"acme --tier free":                          "only once",
			"\xff":                                      "UTF-8",
		} {
			r := harness.Run(t, strings.Fields("clients set --tier team --url http://"+a.AdminAddr+" "+flags)...)
			if r.Exit != 1 || !strings.Contains(r.Stderr, want) || strings.Contains(r.Stderr, "new-secret") {
				t.Errorf("%s: %+v, want %q", flags, r, want)
			}
		}
		expectRun(t, nodes[3], "clients set acme --tier team", 1, "gateway", "Nothing was changed")
		expectRun(t, a, "clients get acmee", 1, "404")
		expectRun(t, a, "clients get acme", 0, "^client acme\ntier pro\nanchor 1999-12-15\nattribute region=eu\nkey hash "+
			newHash+"\ngrant 1,500 more units of monthly until 2000-01-15 00:00:00 UTC\n$")

		expectRun(t, b, "clients delete acme", 0, "^Deleted the record of acme, with 1 API key")
		expectRun(t, c, "clients delete acme", 1, "no record", "Nothing was changed")
		expectRun(t, c, "undo 6", 0)
		expectReply(t, c, "RL.CHECK x APIKEY new-secret", "[:1 :6500 :6398 ")
		expectRun(t, a, "clients set acme --json --tier= --anchor= --attr region= --revoke-hash "+newHash[:8], 0,
			`^{\s+"name": "acme",\s+"version"`)

		for _, name := range []string{"..", ".", "/a", "a/../b", "a/", "50%?#", "2001:db8::/64", "café"} {
			expectRun(t, a, "clients set "+name, 0, "^Created")
			expectRun(t, a, "clients get "+name, 0, "^client "+regexp.QuoteMeta(name)+"\n")
			expectRun(t, b, "clients delete "+name, 0)
		}
	})
}

func TestFilterTheListOfClients(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T) {
		users := fileWith(t, "users.acl", "user default on nopass ~* +@all\nuser team on >team ~c9* +@read\n")
		n := harness.BalancedNodes(t, "--acl-file", users)[1]
		expectRun(t, n, "clients import "+customerFile(t, 100, billingDate), 0)
		expectRun(t, n, "clients set c7 --attr city=Köln", 0)
		for _, c := range []struct {
			user, filter, total string
			rows                int
		}{
			{"", "", "100 clients", 100},
			{"", "PRO", "33 of 100 clients", 33},
			{"", " c9  pro", "3 of 100 clients", 3},
			{"", "city=KÖ", "1 of 100 clients", 1},
			{"", `"><i>`, "0 of 100 clients", 0},
			{"team", "", "11 clients", 11},
			{"team", "pro", "3 of 11 clients", 3},
		} {
			rows := 0
			for link := []string{"", "/clients?filter=" + url.QueryEscape(c.filter)}; link != nil; {
				_, page := servertest.HTTPGet(t, "http://"+n.AdminAddr+html.UnescapeString(link[1]), c.user, c.user)
				if !strings.Contains(page, ">"+c.total+"<") || strings.Contains(page, "<i>") {
					t.Fatalf("%+v:\n%s", c, page)
				}
				rows += strings.Count(page, `<tr><th scope="row">`)
				link = regexp.MustCompile(`rel="next" href="(.*?)"`).FindStringSubmatch(page)
			}
			if rows != c.rows {
				t.Errorf("%+v: got %d rows", c, rows)
			}
		}
	})
}
