package cli

import (
	"fmt"
	"regexp"
	"strings"
	"testing"

	"github.com/rlserver/rlserver/internal/request/httprate"
	"github.com/rlserver/rlserver/internal/testing/servertest"
)

const (
	ratePolicy  = "rate SCOPE rate LIMIT 3 WINDOW 23h"
	monthPolicy = "month SCOPE month LIMIT 100 WINDOW 12mo ALGO fixed-window"
	loginPolicy = "login SCOPE login ENDPOINT /login LIMIT 10 WINDOW 23h"
)

func (o *operator) send(commands ...string) {
	o.t.Helper()
	for _, command := range commands {
		o.do(strings.Fields(command)...)
	}
}

// says runs a command line, and checks its output whatever the line breaks are.
func (o *operator) says(command string, texts ...string) (output string) {
	o.t.Helper()
	got := o.run(splitQuoted(command)...)
	output = strings.Join(strings.Fields(got.stdout+got.stderr), " ")
	for _, text := range texts {
		if !strings.Contains(output, text) {
			o.t.Errorf("%.100s does not say %q: %s", command, text, output)
		}
	}
	return output
}

// usedPolicies lists those of the policies in which a client has used units.
func (o *operator) usedPolicies(client string, policies ...string) string {
	var used []string
	for _, name := range policies {
		inspect := o.redis.B().Arbitrary("RL.INSPECT", client, "POLICY", name).Build()
		if o.redis.Do(o.t.Context(), inspect).Error() == nil {
			used = append(used, name)
		}
	}
	return strings.Join(used, " ")
}

func TestResetReachesOnlyWhatIsNamed(t *testing.T) {
	o := newOperator(t, ratePolicy, monthPolicy, loginPolicy,
		"exports SCOPE exports ENDPOINT /export LIMIT 10 WINDOW 100d",
		"closed SCOPE closed LIMIT 0 ENDPOINT /closed")
	const all = "rate month login exports"
	for i, test := range []struct{ arguments, stay, says string }{
		{"--policy rate --bucket WHO", "month login exports", "Buckets reset: 1. rate, bucket WHO: 3 of 3 units were used."},
		{"WHO --policy rate", "month login exports", "Buckets reset: 1. rate, bucket WHO: 3 of 3 units were used."},
		{"WHO --policy rate --bucket WHO", "month login exports", "Buckets reset: 1."},
		{"--query client=WHO&policy=login", "rate month exports", "login, bucket WHO: 2 of 10 units"},
		{"WHO --policy month", "rate login exports", "rlserver reset --policy rate --bucket WHO"},
		{"WHO --endpoint /login", "month exports", "The counts of the policies month, exports stay"},
		{"WHO --endpoint /export", "month login exports", "Buckets reset: 1."},
		{"WHO --tier pro", "month login exports", "Buckets reset: 1."},
		{"WHO --attr region=eu", "month login exports", "Buckets reset: 1."},
		{"WHO", "month exports", "The counts of the policies month, exports stay"},

		{"WHO --policy rat", all, `no policy or Envoy domain is named "rat"`},
		{"WHO --policy closed", all, "has no buckets"},
		{"WHO --policy ''", all, "must not be empty"},
		{"WHO --endpoint ''", all, "must not be empty"},
		{"WHO --bucket ''", all, "must not be empty"},
		{"WHO --policy rate --policy month", all, "only once"},
		{"--query client=WHO&polcy=rate", all, `"polcy"`},
		{"--query client=WHO&policy=", all, "must not be empty"},
	} {
		client := fmt.Sprint("c", i)
		o.send("RL.CHECK "+client+" ENDPOINT /login COST 2", "RL.CHECK "+client+" ENDPOINT /export")
		o.says("reset "+strings.ReplaceAll(test.arguments, "WHO", client), strings.ReplaceAll(test.says, "WHO", client))
		if got := o.usedPolicies(client, strings.Fields(all)...); got != test.stay {
			t.Errorf("reset %s leaves %q, want %q", test.arguments, got, test.stay)
		}
	}
}

func TestResetNamesTheTrueCounts(t *testing.T) {
	const plan = " SCOPE plan BUCKET yearly WINDOW 12mo ALGO fixed-window"
	o := newOperator(t, "free TIER free LIMIT 10"+plan, "pro TIER pro LIMIT 100"+plan,
		"old SCOPE old TIER free LIMIT 10 WINDOW 100d",
		"strict SCOPE strict TIER strict LIMIT 10 WINDOW 100d PENALTY 1h")
	o.send("RL.CHECK a TIER pro COST 30", "RL.CHECK b TIER strict COST 4", "RL.CHECK b TIER strict COST 7",
		"RL.CHECK c TIER free COST 2", "RL.CLIENT.SET c TIER pro", "RL.CHECK d TIER pro", "RL.ALLOW job 5 1d COST 2")
	o.says("reset a --policy free", "30 of 10 units were used", "The policies free, pro share it.")
	o.says("reset b --policy strict", "4 of 10 units were used, and it had a penalty.")
	o.says("reset c --policy yearly", "pro, bucket c: 2 of 100")
	o.says("reset c --policy old", "old, bucket c: 2 of 10")
	o.says("reset d --policy yearly", "Buckets reset: 1.")
	o.says("reset --bucket job --json", `"policy": "RL.ALLOW", "bucket": "job", "used": 2, "limit": 5`)
	o.says("reset a --policy free", "Nothing was reset, because the bucket was not in use.")
}

func TestResetOfAWordInOnePolicy(t *testing.T) {
	o := newOperator(t, monthPolicy, "keys SCOPE keys PER api_key LIMIT 9 WINDOW 100d",
		"teams SCOPE teams PER team LIMIT 9 WINDOW 100d")
	o.send("RL.CLIENT.SET acme APIKEY first-secret APIKEY second-secret",
		"RL.CHECK x APIKEY first-secret ATTR team red", "RL.CHECK x APIKEY second-secret ATTR team red")
	o.says("reset red", "Nothing was reset")
	o.says("reset red --policy teams", "Buckets reset: 1. teams, bucket team=red: 2 of 9")
	o.says("reset acme", "Nothing was reset")
	o.says("reset acme --policy keys", "Buckets reset: 2.", "The counts of the policy month stay")
}

func TestRemediesEraseOnlyTheCause(t *testing.T) {
	o := newOperator(t, ratePolicy+" PENALTY 1h", monthPolicy)
	o.send("RL.CHECK c1 COST 3", "RL.CHECK c1")
	remedies := regexp.MustCompile(`rlserver (reset .*)`).FindAllStringSubmatch(o.run("explain", "c1").stdout, -1)
	for _, remedy := range remedies {
		o.says(remedy[1], "Buckets reset: 1.")
	}
	if got := o.usedPolicies("c1", "rate", "month"); got != "month" {
		t.Errorf("the remedies %q leave %q, want month", remedies, got)
	}
}

func TestResetFindsHashedBuckets(t *testing.T) {
	o := newOperator(t, "api TIER api LIMIT 1 WINDOW 23h", "keys SCOPE keys PER x-api-key LIMIT 1 WINDOW 23h",
		"teams SCOPE teams PER team LIMIT 1 WINDOW 23h", "pair SCOPE pair PER client,seat LIMIT 1 WINDOW 100d")
	long, longer := strings.Repeat("n", 300), strings.Repeat("n", 3000)
	o.send("RL.CLIENT.SET acme APIKEY first-secret")
	for who, request := range map[string]string{
		long:                      httprate.Hash(long) + " TIER api",
		longer:                    httprate.Hash(longer) + " TIER api",
		longer + "t":              "x ATTR team " + httprate.Hash(longer+"t"),
		"acme":                    "x ATTR x-api-key sha256:" + httprate.Hash("first-secret"),
		"secret-without-a-record": "x ATTR x-api-key sha256:" + httprate.Hash("secret-without-a-record"),
	} {
		check := strings.Fields("RL.CHECK " + request)
		o.expectDecision(true, check...)
		if out := o.says("reset "+who, "Buckets reset: 1."); strings.Contains(out, "secret") {
			t.Errorf("the reset shows a key: %s", out)
		}
		o.expectDecision(true, check...)
	}
	o.send("RL.CHECK carl ATTR seat ada")
	o.says("reset carl", "Nothing was reset", "may have further buckets", "pair (by client, seat)")
}

func TestExplainLeavesOutWhatCannotMatch(t *testing.T) {
	const once = " LIMIT 1 WINDOW 100d"
	for name, test := range map[string]struct {
		policy, request, change string
		denied                  bool
	}{
		"tier":               {"TIER free", "TIER free", "RL.CLIENT.SET c TIER pro", false},
		"attribute":          {"ATTR plan f*", "ATTR plan free", "RL.CLIENT.SET c ATTR plan pro", false},
		"tier in PER":        {"PER client,tier", "TIER free", "RL.CLIENT.SET c TIER pro", false},
		"attribute in PER":   {"PER client,org", "ATTR org old", "RL.CLIENT.SET c ATTR org new", false},
		"other client":       {"", "", "RL.POLICY.SET p CLIENT d" + once, false},
		"switched off":       {"", "", "RL.POLICY.SET p MODE off" + once, false},
		"outranked":          {"", "", "RL.POLICY.SET own BUCKET own CLIENT c" + once, false},
		"outranked at /a":    {"ENDPOINT /a", "ENDPOINT /a", "RL.POLICY.SET own BUCKET own ENDPOINT /a CLIENT c" + once, false},
		"tier of the record": {"TIER free ENDPOINT /a", "TIER free ENDPOINT /a", "RL.CLIENT.SET c TIER free", true},
		"tier is open":       {"TIER free", "TIER free", "RL.CLIENT.SET c ATTR plan pro", true},
		"second value":       {"ATTR plan a ATTR plan b", "ATTR plan b", "RL.CLIENT.SET c ATTR org o", true},
		"outranked in part":  {"ENDPOINT /a/**", "ENDPOINT /a/b/c", "RL.POLICY.SET own ENDPOINT /a/* CLIENT c" + once, true},
		"outranked for one":  {"TIER a TIER b", "TIER b", "RL.POLICY.SET own TIER a CLIENT c" + once, true},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			o := newOperator(t, "p "+test.policy+once)
			check := "RL.CHECK c " + test.request
			o.send(check, check)
			listed := strings.SplitAfterN(o.says("top"), " p ", 2)[1]
			o.send(test.change)
			o.expectDecision(!test.denied, strings.Fields(check+" PEEK")...)
			if listed == "c" {
				listed = "c --policy p --bucket c" // as the status page links it
			}
			for _, who := range []string{"c", listed} {
				if out := o.says("explain " + who); strings.Contains(out, "Denied") != test.denied {
					t.Errorf("explain %s: %s", who, out)
				}
			}
		})
	}
	o := newOperator(t, "trials LIMIT 0 CLIENT c TIER trial")
	o.send("RL.CLIENT.SET c TIER pro")
	if out := o.says("explain c", "no request of this client can match it"); strings.Contains(out, "Denied") {
		t.Errorf("a block of another tier denies: %s", out)
	}
}

func TestExplainWithoutARecord(t *testing.T) {
	const key = "sk-canary"
	o := newOperator(t, monthPolicy)
	o.says("explain acme", "No record has this name")
	o.send("RL.CLIENT.SET acme APIKEY "+key, "RL.CHECK acme COST 100", "RL.CHECK visitor", "RL.ALLOW "+key+" 1 1d")
	if out := o.says("explain acne", "No record has this name"); strings.Contains(out, "is allowed") {
		t.Errorf("a misspelled name passes: %s", out)
	}
	o.says("explain visitor", "is allowed", "No record has this name")
	if out := o.says("explain acme") + o.says("explain 192.0.2.7"); strings.Contains(out, "No record") {
		t.Errorf("a record or an address lacks a record: %s", out)
	}

	file := func(text string) string { return "--api-key-file " + servertest.WriteFile(t, "key", text) }
	for _, test := range [][]string{
		{"explain " + key, "Denied.", "No record has this name", "API key of the client acme"},
		{"explain 'Bearer " + key + "'", "Denied.", "acme"},
		{"explain " + key + " --policy month --json", `"name": "acme"`},
		{"explain " + file(key+"\r\n"), "Denied.", "API key of the client acme", "RL.ALLOW"},
		{"explain " + key + "-revoked", "No record has this name"},
		{"explain --json " + file(key+"-revoked"), "No record has this API key", "not_found"},
		{"explain --policy month " + file(key+"-revoked"), "no record has this API key"},
		{"explain --api-key-file -", "No record has this API key"},
		{"explain --api-key-file " + key, "cannot be read"},
		{"explain " + file("\n"), "must have one line"},
		{"explain acme " + file(key), "want one WHO"},
		{"block " + key, "the client acme"},
		{"reset --json " + file(key), "the policy month and RL.ALLOW stay", `"changed": 0`},
		{"reset --policy month " + file(key), "month, bucket acme: 100 of 100"},
	} {
		if out := o.says(test[0], test[1:]...); strings.Contains(out, key) {
			t.Errorf("%s shows the key: %s", test[0], out)
		}
	}
}
