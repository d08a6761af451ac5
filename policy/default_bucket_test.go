package policy

import (
	"fmt"
	"slices"
	"strings"
	"testing"
)

// quotas reads policies that are separated by commas. They allow 5 units in a month, unless they say otherwise.
func quotas(t *testing.T, texts string) (set []*Rule) {
	t.Helper()
	for text := range strings.SplitSeq(texts, ", ") {
		for word, value := range map[string]string{"LIMIT": "5", "WINDOW": "1mo", "ALGO": "fixed-window"} {
			if !strings.Contains(text, word) {
				text += " " + word + " " + value
			}
		}
		if !strings.HasPrefix(text, " ") {
			set = append(set, mustRead(t, text))
		}
	}
	slices.SortFunc(set, func(a, b *Rule) int { return strings.Compare(a.Name, b.Name) })
	return set
}

// written returns v after a server has stored set. Writing set again, or an export, must change nothing.
func written(t *testing.T, v *View, set []*Rule, keep bool) *View {
	t.Helper()
	v, err := v.Apply(v.Diff(v.AssignBuckets(set, keep), keep), v.Newest()+1)
	if err != nil {
		t.Fatal(err)
	}
	var export []*Rule
	for r := range v.From("") {
		exported, err := Reread(r.AppendJSON(nil))
		if err != nil {
			t.Fatal(err)
		}
		export = append(export, exported)
	}
	if again := append(v.Diff(v.AssignBuckets(set, keep), keep), v.Diff(v.AssignBuckets(export, false), false)...); again != nil {
		t.Errorf("writing the same again changes %v", again)
	}
	return v
}

func TestDefaultBuckets(t *testing.T) {
	const (
		separate = "free TIER free, pro TIER pro LIMIT 9" // as release 0.7.0 has stored them
		shared   = "free TIER free, pro TIER pro BUCKET free"
		twice    = "day TIER pro WINDOW 1d, month TIER pro"
	)
	// Each case writes either a file, or policies one after another. want has the buckets, in the order of the names.
	for _, c := range []struct{ name, stored, file, set, want string }{
		{name: "plans in a file", file: separate + ", all, acme CLIENT acme", want: "all all all all"},
		{name: "plans one by one", set: "pro TIER pro, free TIER free, z CLIENT z PRIORITY 1", want: "pro pro pro"},
		{name: "a client's quota first", set: "a CLIENT a, b CLIENT b, pro TIER pro", want: "a a a"},
		{name: "a named scope", file: "a SCOPE s, b SCOPE s, c SCOPE t", want: "a a c"},
		{name: "for API keys", file: "a TIER a PER api_key, b TIER b PER api_key", want: "a a"},
		{name: "for users", file: "a TIER a PER user, b TIER b PER user, c CLIENT c PER user", want: "a a c"},
		{name: "endpoints in any order", file: "a TIER a ENDPOINT /x ENDPOINT /y, b TIER b ENDPOINT /y ENDPOINT /x", want: "a a"},
		{name: "a day and a month", file: twice + ", w TIER w WINDOW 1d, x TIER x", want: "day month day month"},
		{name: "a named bucket", stored: "free TIER free BUCKET m", set: "pro TIER pro", want: "m m"},
		{name: "beside a stored plan", stored: "pro TIER pro", set: "free TIER free", want: "pro pro"},
		{name: "the plan of a record", stored: separate, set: "own CLIENT acme", want: "free pro pro"},
		{name: "the plan of a tier", stored: separate, set: "own CLIENT x TIER pro", want: "free pro pro"},
		{name: "the plan that applied", stored: separate + ", rest", set: "team TIER team", want: "free pro rest rest"},

		{name: "rates", file: "a TIER a WINDOW 1h, b TIER b WINDOW 1h", want: "a b"},
		{name: "pools", file: "a TIER a PER -, b TIER b PER -, c CLIENT c PER org, d CLIENT d PER org", want: "a b c d"},
		{name: "other requests", file: "a, b ENDPOINT /b, c ENDPOINT /c, d ATTR m 1, e ATTR m 2, f COST n", want: "a b c d e f"},
		{name: "other options", file: "a TIER a, b TIER b ZONE Asia/Tokyo, c TIER c PENALTY 1m", want: "a b c"},
		{name: "both apply", file: "a TIER x TIER y, b TIER y, c CLIENT c, d CLIENT c", want: "a b a b"},
		{name: "own names", file: "a TIER a BUCKET a, b TIER b BUCKET b", want: "a b"},
		{name: "a name that others use", stored: "a TIER a", file: "a TIER a, b TIER b, c ENDPOINT /c BUCKET b", want: "a b b"},

		{name: "stored plans stay", stored: separate, file: "free TIER free LIMIT 1, pro TIER pro TIER b", want: "free pro"},
		{name: "stored schedules", stored: separate, set: "free TIER free WINDOW 1y, pro TIER pro WINDOW 1y", want: "free pro"},
		{name: "a new limit", stored: shared, set: "pro TIER pro LIMIT 7, free TIER free MODE off", want: "free free"},
		{name: "one more endpoint", stored: "a TIER a ENDPOINT /x, b TIER b ENDPOINT /x BUCKET a", set: "a TIER a ENDPOINT /x ENDPOINT /y", want: "a a"},
		{name: "no scope or bucket", stored: "a TIER a SCOPE q BUCKET m, b TIER b SCOPE q BUCKET m", file: "a TIER a, b TIER b", want: "m m"},
		{name: "all windows", stored: shared, file: "free TIER free WINDOW 1y, pro TIER pro WINDOW 1y", want: "free free"},
		{name: "a rate drops its bucket", stored: "a WINDOW 1h BUCKET m", set: "a WINDOW 1h", want: "a"},

		{name: "one window", stored: shared, set: "pro TIER pro WINDOW 1d", want: "free pro"},
		{name: "the first window", stored: shared, file: "free TIER free WINDOW 1d, pro TIER pro", want: "free~2 free"},
		{name: "a shadow", stored: shared, set: "pro TIER pro MODE shadow", want: "free pro"},
		{name: "the first shadow", stored: shared, set: "free TIER free MODE shadow", want: "free~2 free"},
		{name: "a shadow and back", stored: shared, set: "free TIER free MODE shadow, free TIER free", want: "free free"},
		{name: "a lone shadow and back", stored: "a BUCKET m", set: "a MODE shadow, a", want: "m"},
		{name: "an endpoint", stored: shared, set: "pro TIER pro ENDPOINT /x", want: "free pro"},
		{name: "both come to apply", stored: shared, file: "free TIER free TIER pro, pro TIER pro", want: "free~2 free"},
		{name: "a rate with a used name", stored: "new BUCKET old", set: "old WINDOW 1s", want: "old old~2"},
		{name: "a quota with a used name", stored: "new BUCKET old", set: "old ENDPOINT /x", want: "old old~2"},

		{name: "rename", stored: separate, file: "a TIER pro LIMIT 1, b TIER free", want: "pro free"},
		{name: "rename shared", stored: shared, file: "a TIER free, pro TIER pro", want: "free free"},
		{name: "rename again", stored: "b BUCKET a", file: "c", want: "a"},
		{name: "rename back", stored: "b BUCKET a", file: "a", want: "a"},
		{name: "rename twins", stored: twice, file: "a TIER pro, b TIER pro WINDOW 1d", want: "month day"},
		{name: "swap names", stored: twice, file: "day TIER pro, month TIER pro WINDOW 1d", want: "month day"},
		{name: "pass a name on", stored: "q", file: "month, q WINDOW 1d", want: "q q~2"},
		{name: "rename tiers too", stored: separate, file: "a TIER a LIMIT 9, b TIER b LIMIT 6", want: "pro free"},
		{name: "rename without scope", stored: "q SCOPE quota", file: "month", want: "q"},
		{name: "rename a pool", stored: "a PER - TIER a, b PER - TIER b", file: "x PER - TIER b, y PER - TIER y", want: "b y"},
		{name: "no rename", stored: "a ENDPOINT /a", file: "b ENDPOINT /b", want: "b"},
		{name: "another client", stored: "all, a CLIENT a", file: "all, b CLIENT b", want: "all all"},
	} {
		t.Run(c.name, func(t *testing.T) {
			v := withRecords(t, new(View), RecordChange{Name: "acme", Tier: new("pro")})
			for i, r := range quotas(t, c.stored) {
				v = v.Set(r.WithVersion(uint64(i + 1)))
			}
			if c.file != "" {
				v = written(t, v, quotas(t, c.file), false)
			}
			for text := range strings.SplitSeq(c.set, ", ") {
				v = written(t, v, quotas(t, text), true)
			}
			var got []string
			for r := range v.From("") {
				got = append(got, r.BucketName())
			}
			if strings.Join(got, " ") != c.want {
				t.Errorf("the buckets are %s, want %s", got, c.want)
			}
		})
	}
}

func BenchmarkAssignBuckets(b *testing.B) {
	for _, condition := range []string{"CLIENT c", "TIER t", "ENDPOINT /e"} {
		var set []*Rule
		for i := range 10_000 {
			r, _ := read(fmt.Sprintf("p%d %s%[1]d LIMIT 5 WINDOW 1d", i, condition))
			set = append(set, r)
		}
		b.Run(condition, func(b *testing.B) {
			for b.Loop() {
				new(View).AssignBuckets(set, false)
			}
		})
	}
}
