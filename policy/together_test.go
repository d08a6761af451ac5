package policy

import (
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/rlserver/rlserver/limit"
)

func setOf(t *testing.T, policies ...string) (set []*Rule) {
	t.Helper()
	for _, text := range policies {
		set = append(set, mustRead(t, text))
	}
	return set
}

func TestTogether(t *testing.T) {
	got := Together(setOf(t,
		"anonymous"+rate, "pro"+rate+" TIER pro", "free-month"+aMonth+" TIER free", "pro-month"+aMonth+" TIER pro",
		"logins"+rate+" ENDPOINT /login PER address", "csv"+rate+" ENDPOINT /export ATTR query.format csv",
		"closed"+block+" ENDPOINT /beta", "testers"+rate+" ENDPOINT /beta TIER free", "bots"+block+" ATTR bot yes",
		"trial"+rate+" MODE shadow", "office EXEMPT ATTR address 10.0.0.0/8"))
	want := []string{
		"anonymous applies together with csv, logins and free-month.",
		"pro replaces anonymous, and applies together with csv, logins and pro-month.",
		"free-month applies together with testers, csv, logins and anonymous.",
		"pro-month applies together with csv, logins and pro.",
		"logins applies together with free-month, pro, pro-month and anonymous.",
		"csv applies together with free-month, pro, pro-month and anonymous.",
		"The block closed gives way to testers.",
		"testers replaces anonymous, and applies together with free-month.",
		"The block bots gives way to no limit.",
	}
	if !slices.Equal(got, want) {
		t.Errorf("got\n%s", strings.Join(got, "\n"))
	}
	got = Together(setOf(t, "a"+rate+" PER -", "b"+rate+" TIER 1 TIER 2 TIER 3 TIER 4 TIER 5 TIER 6 TIER 7", "c"+daily))
	if got[0] != "a applies together with b and c." {
		t.Errorf("beside a list: %q", got)
	}
	got = Together(append(setOf(t, "all"+rate), numbered(t, 500, "c#"+rate+" CLIENT c#")...))
	if len(got) != maxDescribed || got[0] != "c0 replaces all." || !strings.Contains(got[len(got)-1], "from c19 on") {
		t.Errorf("many policies: %q", got)
	}
}

func TestTighterGeneralLimit(t *testing.T) {
	const pro, tight = "pro LIMIT 1000 WINDOW 1m TIER pro", "all LIMIT 20 WINDOW 1m PER address"
	for _, c := range []struct {
		warns    bool
		policies []string
	}{
		{true, []string{tight, pro}},
		{true, []string{tight + " ATTR host a", pro}},
		{true, []string{tight, "acme LIMIT 21 WINDOW 1m CLIENT acme ENDPOINT /x"}},
		{true, []string{"all LIMIT 5000 WINDOW 1d", pro}},
		{true, []string{"all LIMIT 5 WINDOW 1m ALGO concurrency PER -", pro + " ALGO concurrency"}},
		{false, []string{"all LIMIT 20 WINDOW 1m", pro}},
		{false, []string{"all LIMIT 20 WINDOW 1s PER address", pro}},
		{false, []string{"all LIMIT 10 WINDOW 1s", "pro LIMIT 100000 WINDOW 1mo ALGO fixed-window TIER pro"}},
		{false, []string{"all LIMIT 5000 WINDOW 1d", pro, "pro-day LIMIT 9000 WINDOW 1d TIER pro"}},
		{false, []string{tight + " ENDPOINT /login", pro}},
		{false, []string{tight + " MODE shadow", pro}},
		{false, []string{tight + " ALGO concurrency", pro}},
		{false, []string{tight, pro + " COST tokens"}},
		{false, []string{tight, pro + " PRIORITY 1"}},
		{false, []string{tight, "search LIMIT 1000 WINDOW 1m ENDPOINT /search"}},
	} {
		set := setOf(t, c.policies...)
		for range 2 {
			slices.Reverse(set)
			ofFile := slices.DeleteFunc(Conflicts(set), func(w Warning) bool { return w.Hint })
			ofCommand := new(View).Set(set[1:]...).Warnings(set[0])
			for _, got := range [][]string{texts(ofFile), texts(new(View).Set(set...).StoredWarnings()), ofCommand} {
				warned := len(got) == 1 && strings.Contains(got[0], "the general limit all applies together with")
				if warned != c.warns || len(got) > 1 {
					t.Errorf("%q: got %q", c.policies, got)
				}
			}
		}
	}
	if got := Conflicts(append(numbered(t, 50, "c# LIMIT 99 WINDOW 1m CLIENT c#"), mustRead(t, tight))); len(got) != 1 {
		t.Errorf("one general limit and many clients: %v", got)
	}
}

// Each of the two lines that the warning prints ends the warning, and does what it says.
func TestAdviceOnATighterLimit(t *testing.T) {
	for _, name := range []string{"all", DefaultScope, "a:{b}"} {
		set := setOf(t, name+rate+" PER address", "pro LIMIT 1000 WINDOW 1m TIER pro")
		lines := regexp.MustCompile("add `([^`]+)`").FindAllStringSubmatch(Conflicts(set)[0].Text, -1)
		for i, forPro := range []int{2, 1} {
			text := strings.TrimSuffix(string(set[0].AppendJSON(nil)), "}") + ", " + lines[i][1] + "}"
			general, err := ReadOne([]byte(text), "", limit.DefaultBounds())
			if err != nil {
				t.Fatal(text, err)
			}
			v := new(View).Set(general, set[1])
			pro, other := v.Resolve(request("tier=pro", "address=a"), nil), v.Resolve(request("address=a"), nil)
			if len(pro) != forPro || len(other) != 1 || len(v.StoredWarnings()) > 0 {
				t.Errorf("with %s, %q and %q apply: %v", text, picked(pro), picked(other), v.StoredWarnings())
			}
		}
	}
}

func TestWarningsAboutBlocks(t *testing.T) {
	expectWarnings(t, viewFrom(t, "vip"+rate+" CLIENT vip"), map[string][]string{
		"p LIMIT 0 TIER free":                       nil,
		"p LIMIT 0 SCOPE blocks":                    {"blocks all clients"},
		"p LIMIT 0 WINDOW 1h CLIENT c SCOPE blocks": {"this block is permanent"},
	})
}
