package policy

import (
	"context"
	"strings"
	"testing"
)

func TestLostQuotas(t *testing.T) {
	const month, minute = " SCOPE quota" + aMonth, " LIMIT 9 WINDOW 1m"
	const pro, all = "p TIER pro" + month, "policy p: leaves 3 clients without this quota"
	const one, two = "policy p: leaves 1 client without this quota", "policy p: leaves 2 clients without this quota"
	eu := map[string]string{"region": "eu"}
	records := []RecordChange{
		{Name: "a", Tier: new("pro"), Attrs: eu, AddKeys: keysOf("k")},
		{Name: "b", Tier: new("pro"), Attrs: eu},
		{Name: "c", Tier: new("pro")},
		{Name: "d", Tier: new("free")},
		{Name: "e"},
	}
	// A change is a policy, or the name of one to delete. Semicolons separate them.
	for _, test := range []struct{ before, changes, want string }{
		{pro, "p", all},
		{pro + " BUCKET m;f TIER free BUCKET m" + month, "p", all},
		{pro + ";day LIMIT 5 WINDOW 1d", "p", all},
		{"p TIER pro" + aMonth + ";day TIER pro LIMIT 5 WINDOW 1d", "p;day;daily TIER pro BUCKET day LIMIT 5 WINDOW 1d", all},
		{pro, "p TIER gold" + month, all},
		{pro, pro + " MODE off", all},
		{pro, pro + " MODE shadow", all},
		{pro, pro + " ATTR region eu", one},
		{pro, pro + " ATTR area eu", all},
		{pro, pro + " CLIENT a", two},
		{pro, pro + " PER api_key", two},
		{pro, pro + " PER team", all},
		{pro, "p TIER pro SCOPE quota" + minute, all},
		{pro, "x TIER pro EXEMPT", all},
		{pro, "x CLIENT a EXEMPT;y CLIENT a SCOPE quota" + minute, one},
		{pro, "x SCOPE quota PRIORITY 5" + minute, all},
		{pro + ";x CLIENT a" + aMonth, "p TIER pro" + aMonth, one},
		{pro + ";own CLIENT a" + month, "p", two},
		{pro + " ENDPOINT /api/**", "p", all},
		{pro + " ATTR model big", "p", all},
		{pro + " PER client,model,endpoint", "p", all},
		{pro + " PER api_key", "p", one},
		{"p ATTR region eu" + month, "p ATTR region us" + month, two},
		{"p CLIENT a" + month, "p", one},

		{pro, pro + " OVERAGE 5", ""},
		{pro, "p;renamed TIER pro" + aMonth, ""},
		{pro, "p TIER pro SCOPE quota LIMIT 0", ""},
		{pro, "x TIER pro" + minute, ""},
		{pro, "x ENDPOINT /health EXEMPT", ""},
		{pro, pro + " ENDPOINT /api/**", ""},
		{pro + " ATTR model big", pro + " ATTR model bigger", ""},
		{pro + " MODE off", "p", ""},
		{pro + ";own CLIENT a" + month, "own", ""},
		{"p TIER gold" + month, "p", ""},
		{"", "x CLIENT a EXEMPT", ""},
	} {
		texts := strings.FieldsFunc(test.before, func(r rune) bool { return r == ';' })
		before := withRecords(t, exactView(t, texts...), records...)
		after := before
		var names, got []string
		for change := range strings.SplitSeq(test.changes, ";") {
			name, _, sets := strings.Cut(change, " ")
			names, after = append(names, name), after.Delete(name)
			if sets {
				after = after.Set(mustRead(t, change))
			}
		}
		for _, w := range after.LostQuotas(t.Context(), before, names, 0) {
			got = append(got, w.String())
		}
		if strings.Join(got, "\n") != test.want {
			t.Errorf("%s, then %s: got %q, want %q", test.before, test.changes, got, test.want)
		}
	}
}

func TestLostQuotasWithoutTimeToCount(t *testing.T) {
	before := withRecords(t, exactView(t, "p"+aMonth), RecordChange{Name: "a"})
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	got := before.Delete("p").LostQuotas(ctx, before, []string{"p"}, 0)
	if len(got) != 1 || !strings.HasPrefix(got[0].Text, "may leave clients") {
		t.Error(got)
	}
}
