package policy

import (
	"bytes"
	"cmp"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/rlserver/rlserver/limit"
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

// cluster has policies, and the counts and the history that go with them.
type cluster struct {
	*View
	former []Former
	used   bool // all buckets have counts
}

func (c *cluster) Former() []Former         { return c.former }
func (c *cluster) Used(*Rule) (bool, error) { return c.used, nil }

func (c *cluster) changes(set []*Rule, keep bool) ([]Change, error) {
	set, err := c.AssignBuckets(set, keep, c)
	return c.Diff(set, keep), err
}

// write stores set as a server does. Writing set again, or an export, must change nothing.
func (c *cluster) write(t *testing.T, set []*Rule, keep bool) error {
	t.Helper()
	changes, err := c.changes(set, keep)
	if err != nil {
		return err
	}
	if c.View, err = c.Apply(changes, c.Newest()+1); err != nil {
		return err
	}
	for _, change := range changes {
		deleted := change.New == nil || !change.New.HasBuckets()
		if change.Old.isQuota() && (deleted || change.New.BucketName() != change.Old.BucketName()) {
			c.former = slices.Insert(c.former, 0, Former{change.Old, deleted})
		}
	}
	var export []*Rule
	for r := range c.From("") {
		exported, err := Reread(r.AppendJSON(nil))
		if err != nil {
			t.Fatal(err)
		}
		export = append(export, exported)
	}
	if again, err := c.changes(set, keep); again != nil || err != nil {
		t.Errorf("writing the same again: %v, %v", again, err)
	}
	if again, err := c.changes(export, false); again != nil || err != nil {
		t.Errorf("writing an export: %v, %v", again, err)
	}
	return nil
}

// bucketCase writes files, which are separated by semicolons, and then policies one after another. want has the buckets
// in the order of the policies' names. With refusal, a cluster with counts refuses, and only an unused one has those.
type bucketCase struct{ name, stored, file, set, want, refusal string }

// run returns the buckets, or the error.
func (c *bucketCase) run(t *testing.T, used bool, order func([]*Rule)) string {
	t.Helper()
	v := &cluster{View: withRecords(t, new(View), RecordChange{Name: "acme", Tier: new("pro")}), used: used}
	for i, r := range quotas(t, c.stored) {
		v.View = v.Set(r.WithVersion(uint64(i + 1)))
	}
	for file := range strings.SplitSeq(c.file, "; ") {
		set := quotas(t, strings.TrimPrefix(file, "nothing"))
		order(set)
		if file == "" {
			continue
		}
		if err := v.write(t, set, false); err != nil {
			return err.Error()
		}
	}
	for text := range strings.SplitSeq(c.set, ", ") {
		if err := v.write(t, quotas(t, text), true); err != nil {
			return err.Error()
		}
	}
	var got []string
	for r := range v.From("") {
		got = append(got, r.BucketName())
	}
	return strings.Join(got, " ")
}

func TestDefaultBuckets(t *testing.T) {
	const (
		separate = "free TIER free, pro TIER pro LIMIT 9" // as release 0.7.0 has stored them
		shared   = "free TIER free, pro TIER pro BUCKET free"
		twice    = "day TIER pro WINDOW 1d, month TIER pro"
	)
	for _, c := range []bucketCase{
		{name: "plans in a file", file: separate + ", all, acme CLIENT acme", want: "all all all all"},
		{name: "plans one by one", set: "pro TIER pro, free TIER free, z CLIENT z PRIORITY 1", want: "pro pro pro"},
		{name: "a client's quota first", set: "a CLIENT a, b CLIENT b, pro TIER pro", want: "a a a"},
		{name: "a named scope", file: "a SCOPE s, b SCOPE s, c SCOPE t", want: "a a c"},
		{name: "for API keys", file: "a TIER a PER api_key, b TIER b PER api_key", want: "a a"},
		{name: "for users", file: "a TIER a PER user WINDOW 1d, b TIER b PER user WINDOW 1d, c CLIENT c PER user WINDOW 1d", want: "a a c"},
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
		{name: "a name that others use", file: "a TIER a, b TIER b, c ENDPOINT /c BUCKET b", want: "b b b"},
		{name: "the name of a stored plan", file: "a TIER a, b TIER b", set: "c ENDPOINT /c BUCKET b", want: "a a a"},
		{name: "the name of a plan that stays", file: "a TIER a, b TIER b; a TIER a, b TIER b, c TIER c BUCKET b", want: "a a a"},
		{name: "the plan that a bucket is named for", file: "b TIER b BUCKET a; a TIER a, b TIER b BUCKET a", want: "a a"},

		{name: "stored plans stay", stored: separate, file: "free TIER free LIMIT 1, pro TIER pro TIER b", want: "free pro"},
		{name: "a new limit", stored: shared, set: "pro TIER pro LIMIT 7, free TIER free MODE off", want: "free free"},
		{name: "an endpoint", stored: shared, set: "pro TIER pro ENDPOINT /x", want: "free free"},
		{name: "a cost", stored: "q", set: "q COST price", want: "q"},
		{name: "the same zone", stored: "q, r WINDOW 1d", set: "q ZONE UTC, r WINDOW 1d ZONE UTC", want: "q r"},
		{name: "all costs", stored: shared, file: "free TIER free COST price, pro TIER pro COST price", want: "free free"},
		{name: "all penalties", stored: shared, file: "free TIER free PENALTY 1m, pro TIER pro PENALTY 1m", want: "free free"},
		{name: "no scope or bucket", stored: "a TIER a SCOPE q BUCKET m, b TIER b SCOPE q BUCKET m", file: "a TIER a, b TIER b", want: "m m"},
		{name: "a rate drops its bucket", stored: "a WINDOW 1h BUCKET m", set: "a WINDOW 1h", want: "a"},
		{name: "another bucket", stored: shared, set: "pro TIER pro WINDOW 1d BUCKET free-2", want: "free free-2"},
		{name: "a shadow becomes a plan", stored: "all, pro TIER pro MODE shadow", set: "pro TIER pro", want: "all all"},
		{name: "a lone shadow and back", stored: "a BUCKET m", set: "a MODE shadow, a", want: "m"},

		{name: "a minute", stored: "q", set: "q WINDOW 1m", want: "q", refusal: `policy q: WINDOW cannot change while the bucket "q" has ` +
			"counts, which were made with WINDOW 1mo; got WINDOW 1m. To use another bucket, write BUCKET q-2 (in a file, bucket: q-2); " +
			"the count then begins at zero"},
		{name: "an algorithm", stored: "q WINDOW 1d", set: "q WINDOW 1d ALGO token-bucket", want: "q", refusal: "ALGO cannot"},
		{name: "an anchor", stored: "q", set: "q ANCHOR 2026-01-05", want: "q", refusal: "ANCHOR cannot"},
		{name: "Mondays", stored: "q WINDOW 7d", set: "q WINDOW 7d ZONE UTC", want: "q", refusal: "ZONE cannot"},
		{name: "other owners", stored: "q", set: "q PER org", want: "q", refusal: "PER client; got PER org"},
		{name: "a prefix", stored: "q", set: "q PREFIX4 24", want: "q", refusal: "PREFIX4 cannot"},
		{name: "its own bucket by name", stored: "q", set: "q WINDOW 1y BUCKET q", want: "q", refusal: "WINDOW cannot"},
		{name: "all windows", stored: shared, file: "free TIER free WINDOW 1y, pro TIER pro WINDOW 1y", want: "free free", refusal: "WINDOW"},
		{
			name: "all windows of a named bucket", stored: shared, file: "free TIER free WINDOW 1y, pro TIER pro WINDOW 1y BUCKET free",
			want: "free free", refusal: "WINDOW",
		},
		{name: "one window", stored: shared, set: "pro TIER pro WINDOW 1d", want: "free pro", refusal: "BUCKET free-2"},
		{name: "one zone", stored: shared, set: "pro TIER pro ZONE Asia/Tokyo", want: "free pro", refusal: "ZONE cannot"},
		{name: "one cost", stored: shared, set: "pro TIER pro COST price", want: "free pro", refusal: "COST must be as"},
		{name: "one penalty", stored: shared, file: "free TIER free PENALTY 1m, pro TIER pro", want: "free~2 free", refusal: "free: PENALTY"},
		{name: "a shadow", stored: shared, set: "pro TIER pro MODE shadow", want: "free pro", refusal: "MODE must not"},
		{name: "a new plan's penalty", stored: "all", set: "pro TIER pro PENALTY 1m", want: "all pro", refusal: "PENALTY must be as"},
		{name: "a typo is mended", stored: "a TIER a, b TIER b WINDOW 1y", set: "b TIER b", want: "a a", refusal: "WINDOW cannot"},
		{name: "swap names", stored: twice, file: "day TIER pro, month TIER pro WINDOW 1d", want: "day month", refusal: "WINDOW cannot"},
		{name: "take a bucket over", stored: "q", file: "r WINDOW 1m BUCKET q", want: "q", refusal: "WINDOW cannot"},
		{name: "take it over later", stored: "q", file: "nothing; r WINDOW 1d BUCKET q", want: "q", refusal: "WINDOW cannot"},

		{name: "a rate with a used name", stored: "new BUCKET old", set: "old WINDOW 1s", want: "old old~2"},
		{name: "a quota with a used name", stored: "new BUCKET old", set: "old ENDPOINT /x", want: "old old~2"},
		{name: "a rate with a deleted name", stored: "q", file: "nothing; q WINDOW 1m", set: "r WINDOW 1m BUCKET q", want: "q~2 q~2"},
		{name: "a mistake between", stored: "q", file: "nothing; q WINDOW 1d; nothing; q", want: "q"},

		{name: "rename", stored: separate, file: "a TIER pro LIMIT 1, b TIER free", want: "pro free"},
		{name: "rename shared", stored: shared, file: "a TIER free, pro TIER pro", want: "free free"},
		{name: "rename back", stored: "b BUCKET a", file: "a", want: "a"},
		{name: "rename twins", stored: twice, file: "a TIER pro, b TIER pro WINDOW 1d", want: "month day"},
		{name: "rename a pool", stored: "a PER - TIER a, b PER - TIER b", file: "x PER - TIER b, y PER - TIER y", want: "b y"},
		{name: "no rename", stored: "a ENDPOINT /a", file: "b ENDPOINT /b", want: "b"},
		{name: "another client", stored: "all, a CLIENT a", file: "all, b CLIENT b", want: "all all"},
		{name: "rename, delete and create", file: "q; month; nothing; month", want: "q"},
		{name: "delete both, and create one", stored: shared, file: "nothing; pro TIER pro", want: "free"},
		{name: "create a separate plan again", stored: separate + ", rest", file: "rest; rest, pro TIER pro", want: "pro rest"},
		{name: "a count that was given up", file: "a TIER a; a TIER a BUCKET new; nothing; b TIER b", want: "new"},

		{name: "organizations in one bucket", file: "a TIER a PER org, b TIER b PER org BUCKET a", want: "a a"},
		{name: "organizations in two", file: "a TIER a PER org BUCKET a, b TIER b PER org BUCKET b", want: "a b"},
		{name: "stored organizations", stored: "a TIER a PER org, b TIER b PER org", set: "a TIER a PER org LIMIT 7", want: "a b"},
		{name: "stored users", stored: "a TIER a PER user", file: "a TIER a PER user LIMIT 7, b TIER b PER user", want: "a a"},
	} {
		t.Run(c.name, func(t *testing.T) {
			for _, order := range []func([]*Rule){func([]*Rule) {}, slices.Reverse[[]*Rule]} {
				if got := c.run(t, false, order); got != c.want {
					t.Errorf("without counts: %s, want %s", got, c.want)
				}
				got := c.run(t, true, order)
				if c.refusal == "" && got != c.want || !strings.Contains(got, c.refusal) {
					t.Errorf("with counts: %s, want %s", got, cmp.Or(c.refusal, c.want))
				}
			}
		})
	}
}

func TestQuotasThatMustSayWhatTheyMean(t *testing.T) {
	for _, c := range []bucketCase{
		{set: "q PER user", refusal: "write PER client"},
		{set: "q PER user BUCKET b", refusal: "add ANCHOR 2024-01-01"},
		{file: "a TIER a PER org, b TIER b PER org", refusal: "give both BUCKET b"},
		{set: "all PER org, b TIER b PER org", refusal: "give both BUCKET all"},
	} {
		if got := c.run(t, false, func([]*Rule) {}); !strings.Contains(got, c.refusal) {
			t.Errorf("%+v: got %s", c, got)
		}
	}
}

func TestAnExportKeepsPlansSeparate(t *testing.T) {
	var file bytes.Buffer
	if err := WriteYAML(&file, WithSeparateBuckets(quotas(t, "a TIER a, b TIER b, c TIER c PER org, d TIER d PER org"))); err != nil {
		t.Fatal(err)
	}
	set, _, err := CheckSet(&file, limit.DefaultBounds())
	fresh := &cluster{View: new(View)}
	if err = cmp.Or(err, fresh.write(t, set, false)); err != nil || fresh.Get("b").BucketName() != "b" {
		t.Errorf("got %v, %v", fresh.Get("b"), err)
	}
}

func BenchmarkAssignBuckets(b *testing.B) {
	for _, condition := range []string{"CLIENT c", "TIER t", "ENDPOINT /e", "ATTR a ", "PER - TIER t", "PRIORITY 1"} {
		b.Run(condition, func(b *testing.B) {
			set := manyQuotas("p", condition, 10_000)
			for b.Loop() {
				_, _ = new(View).AssignBuckets(set, false, new(cluster))
			}
		})
	}
}

func manyQuotas(name, condition string, n int) (set []*Rule) {
	for i := range n {
		r, _ := read(fmt.Sprintf("%s%d %s%[2]d LIMIT 5 WINDOW 1d", name, i, condition))
		set = append(set, r)
	}
	return set
}

// Quadratic work takes minutes here, and linear work about a second.
func TestManyTiersAreRenamedInLinearTime(t *testing.T) {
	const tiers = 20_000
	c, began := &cluster{View: new(View)}, time.Now()
	for _, name := range []string{"old", "new"} {
		changes, err := c.changes(manyQuotas(name, "TIER t", tiers), false)
		if err == nil {
			c.View, err = c.Apply(changes, 1)
		}
		if err != nil || len(c.Sharing("old0")) != tiers {
			t.Fatalf("%d plans share the bucket: %v", len(c.Sharing("old0")), err)
		}
	}
	if took := time.Since(began); took > time.Minute {
		t.Errorf("it took %s", took)
	}
}
