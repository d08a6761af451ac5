package policy

import (
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"reflect"
	"slices"
	"strings"
	"testing"

	"pgregory.net/rapid"
)

func keyOf(secret string) KeyHash {
	hash, _ := HashKey([]byte(secret))
	return hash
}

func keysOf(secrets ...string) (all []KeyHash) {
	for _, secret := range secrets {
		all = append(all, keyOf(secret))
	}
	return all
}

// withRecords returns v with the changes applied at the time 1.
func withRecords(tb testing.TB, v *View, changes ...RecordChange) *View {
	tb.Helper()
	records := v.Records().Copy()
	for i := range changes {
		if _, err := records.Apply(&changes[i], uint64(i+1), 1); err != nil {
			tb.Fatal(err)
		}
	}
	return v.WithRecords(records)
}

func TestKeyHash(t *testing.T) {
	const abc = "ba7816bf8f01cfea414140de5dae2223b00361a396177a9cb410ff61f20015ad" // from FIPS 180-4
	if parsed, err := ParseKeyHash(strings.ToUpper(abc)); err != nil || parsed != keyOf("abc") || parsed.String() != abc {
		t.Error(parsed, err)
	}
	for _, text := range []string{"", "sk_secret", abc[2:], abc + "00", "sk" + abc[2:]} {
		if _, err := ParseKeyHash(text); err == nil || text != "" && strings.Contains(err.Error(), text) {
			t.Errorf("%q: %v", text, err)
		}
	}
	for length, valid := range map[int]bool{0: false, 1: true, MaxAPIKey: true, MaxAPIKey + 1: false} {
		if _, err := HashKey([]byte(strings.Repeat("k", length))); (err == nil) != valid {
			t.Errorf("%d bytes: %v", length, err)
		}
	}
}

func TestInvalidRecordChanges(t *testing.T) {
	manyAttrs, manyKeys := map[string]string{}, []KeyHash{}
	for i := range maxAttrs {
		manyAttrs[fmt.Sprint("a", i)] = "x"
	}
	for i := range MaxRecordKeys {
		manyKeys = append(manyKeys, keyOf(fmt.Sprint(i)))
	}
	v := withRecords(t, &View{}, RecordChange{Name: "full", Attrs: manyAttrs, AddKeys: manyKeys})
	for want, c := range map[string]RecordChange{
		"client must be 1 to 512 bytes, got 0":         {},
		"client must contain only printable":           {Name: "a\x00b"},
		"TIER must be 0 to 512 bytes, got 513":         {Name: "c", Tier: new(strings.Repeat("x", 513))},
		`got "2026-02-30"`:                             {Name: "c", Anchor: new("2026-02-30")},
		`address and host; got "address"`:              {Name: "c", Attrs: map[string]string{"address": "10.0.0.1"}},
		`address and host; got "Host"`:                 {Name: "c", Attrs: map[string]string{"Host": "x"}},
		`address and host; got "tier"`:                 {Name: "c", Attrs: map[string]string{"tier": "x"}},
		`a letter or digit first; got "a b"`:           {Name: "c", Attrs: map[string]string{"a b": "x"}},
		"got 9 bytes of other text":                    {Name: "c", Anchor: new("sk_secret")},
		`"API_KEY" would store a secret in clear`:      {Name: "c", Attrs: map[string]string{"API_KEY": "x"}},
		"cannot be both deleted and changed":           {Name: "c", Delete: true, Tier: new("")},
		"which the same change adds":                   {Name: "c", AddKeys: keysOf("k"), DelKeys: keysOf("k")},
		"at most 16 attributes, got 17":                {Name: "full", Attrs: map[string]string{"more": "x"}},
		"at most 1000 API keys, got 1001":              {Name: "full", AddKeys: keysOf("more")},
		"because another client has it":                {Name: "c", AddKeys: keysOf("new", "7")},
		"IFVERSION is 2, but the record has version 1": {Name: "full", Delete: true, IfVersion: new(uint64(2))},
		"IFVERSION is 1, but there is no such record":  {Name: "c", IfVersion: new(uint64(1))},
	} {
		records := v.Records().Copy()
		if _, err := records.Apply(&c, 9, 9); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %s", err, want)
		}
		if !reflect.DeepEqual(slices.Collect(records.From("")), slices.Collect(v.Records().From(""))) {
			t.Errorf("%s: the records have changed", want)
		}
	}
}

// modelRecord holds a record as pairs such as "tier": "pro", "attr a": "x" and "key k1": "y".
type modelRecord map[string]string

func modelOf(r Record, secrets []string) modelRecord {
	m := modelRecord{"tier": r.Tier, "anchor": r.Anchor}
	for name, value := range r.Attrs {
		m["attr "+name] = value
	}
	for _, secret := range secrets {
		if slices.Contains(r.Keys, keyOf(secret)) {
			m["key "+secret] = "y"
		}
	}
	maps.DeleteFunc(m, func(_, value string) bool { return value == "" })
	return m
}

// drawChange returns a change, and the pairs that it sets or, with "", removes.
func drawChange(t *rapid.T, names, secrets []string) (RecordChange, modelRecord) {
	c, sets := RecordChange{Name: rapid.SampledFrom(names).Draw(t, "name"), Attrs: map[string]string{}}, modelRecord{}
	if c.Delete = rapid.IntRange(0, 5).Draw(t, "delete") == 0; c.Delete {
		return c, sets
	}
	c.Replace = rapid.IntRange(0, 4).Draw(t, "replace") == 0
	maybe := func(field string, values ...string) *string {
		if !rapid.Bool().Draw(t, field) {
			return nil
		}
		sets[field] = rapid.SampledFrom(append(values, "")).Draw(t, field)
		return new(sets[field])
	}
	c.Tier, c.Anchor = maybe("tier", "free", "pro"), maybe("anchor", "2026-01-31", "2026-03-05T09:00")
	for _, name := range []string{"a", "b"} {
		if value := maybe("attr "+name, "x", "y"); value != nil {
			c.Attrs[name] = *value
		}
	}
	secret := rapid.SampledFrom(secrets).Draw(t, "secret")
	if value := maybe("key "+secret, "y"); value != nil && *value == "" {
		c.DelKeys = keysOf(secret)
	} else if value != nil {
		c.AddKeys = keysOf(secret, secret)
	}
	return c, sets
}

func TestRecordsAgainstModel(t *testing.T) {
	names, secrets := []string{"a", "ab", "b", "é"}, []string{"k1", "k2", "k3"}
	rapid.Check(t, func(t *rapid.T) {
		var records *Records
		model, versions := map[string]modelRecord{}, map[string]uint64{}
		ownerOf := func(secret string) string {
			for name, m := range model {
				if m["key "+secret] != "" {
					return name
				}
			}
			return ""
		}
		for step := range uint64(rapid.IntRange(1, 30).Draw(t, "steps")) {
			c, sets := drawChange(t, names, secrets)
			earlier, shown := records, slices.Collect(records.From(""))
			records = records.Copy()
			result, err := records.Apply(&c, step+1, 1)
			if !reflect.DeepEqual(shown, slices.Collect(earlier.From(""))) {
				t.Fatal("the change of a copy has changed the original")
			}
			taken := slices.ContainsFunc(secrets, func(s string) bool {
				return sets["key "+s] != "" && ownerOf(s) != "" && ownerOf(s) != c.Name
			})
			old, existed := model[c.Name]
			next := modelRecord{}
			if !c.Replace {
				maps.Copy(next, old)
			}
			maps.Copy(next, sets)
			maps.DeleteFunc(next, func(_, value string) bool { return value == "" })
			switch {
			case taken:
			case c.Delete:
				delete(model, c.Name)
				delete(versions, c.Name)
			case !existed || !maps.Equal(old, next):
				model[c.Name], versions[c.Name] = next, step+1
			}
			if _, refused := errors.AsType[*Error](err); refused != taken || !taken && result != (RecordResult{versions[c.Name], existed}) {
				t.Fatalf("%+v: %+v, %v", c, result, err)
			}
			var listed []string
			for r := range records.From("") {
				got, _ := records.Get(r.Name)
				if listed = append(listed, r.Name); !maps.Equal(modelOf(got, secrets), model[r.Name]) || r.Version != versions[r.Name] {
					t.Fatalf("got %+v, want %v", got, model[r.Name])
				}
			}
			if !slices.Equal(listed, slices.Sorted(maps.Keys(model))) {
				t.Fatalf("the records are %q, want %v", listed, model)
			}
			for _, secret := range secrets {
				if name, _ := records.Owner(keyOf(secret)); name != ownerOf(secret) {
					t.Fatalf("%s belongs to %q, want %q", secret, name, ownerOf(secret))
				}
			}
		}
	})
}

func TestRecordIndexWithEqualHashes(t *testing.T) {
	var x recordIndex
	for i := range uint32(100) {
		x.add(uint64(i%3), i)
	}
	x.add(2, 5)
	earlier := x.copy()
	x.remove(1, 4)
	x.remove(2, 5)
	for i := range uint32(100) {
		for hash := range uint64(4) {
			_, before := earlier.find(hash, func(n uint32) bool { return n == i })
			_, after := x.find(hash, func(n uint32) bool { return n == i })
			if want := uint64(i%3) == hash; before != want || after != (want && i != 4) {
				t.Errorf("number %d under the hash %d: %t in the copy, and %t after the removal", i, hash, before, after)
			}
		}
	}
}

// Thousands of records fill several pages, and take the numbers of deleted ones.
func TestRecordsKeepEarlierCopies(t *testing.T) {
	const names = 3000
	random := rand.New(rand.NewPCG(1, 2))
	sets, models := []*Records{nil}, []map[string]string{{}}
	for round := range 10 {
		records, model := sets[round].Copy(), maps.Clone(models[round])
		for i := range 1000 {
			name, secret := fmt.Sprint(random.IntN(names)), fmt.Sprint(round, "-", i)
			c := RecordChange{Name: name, Replace: true, AddKeys: keysOf(secret)}
			if model[name] = secret; random.IntN(3) == 0 {
				c = RecordChange{Name: name, Delete: true}
				delete(model, name)
			}
			if _, err := records.Apply(&c, 1, 1); err != nil {
				t.Fatal(err)
			}
		}
		sets, models = append(sets, records), append(models, model)
	}
	for round, records := range sets {
		for i := range names {
			name := fmt.Sprint(i)
			secret, want := models[round][name]
			got, found := records.Get(name)
			owner, _ := records.Owner(keyOf(secret))
			if found != want || records.Len() != len(models[round]) || want && (owner != name || !slices.Equal(got.Keys, keysOf(secret))) {
				t.Fatalf("after round %d, %s is %+v, and its key belongs to %q", round, name, got, owner)
			}
		}
	}
	if last := sets[len(sets)-1]; len(last.numbered.pages) > names/pageItems+1 {
		t.Errorf("%d records take %d pages", last.Len(), len(last.numbered.pages))
	}
}

func TestIdentify(t *testing.T) {
	v := withRecords(t, &View{},
		RecordChange{Name: "acme", Tier: new("pro"), Attrs: map[string]string{"region": "eu", "org": "7"}, AddKeys: keysOf("k1", "k2")},
		RecordChange{Name: "bare", AddKeys: keysOf("k3")})
	const asSent, asAcme = "free region=us x=1", "acme pro region=eu x=1 org=7"
	for _, c := range []struct {
		client, key string
		unverified  bool
		want        string
	}{
		{"acme", "", false, asAcme},
		{"10.0.0.1", "k1", false, asAcme},
		{"bare", "k2", true, asAcme},
		{"acme", "invented", false, asAcme},
		{"acme", "k3", false, "bare " + asSent},
		{"10.0.0.1", "invented", false, "10.0.0.1 " + asSent},
		{"10.0.0.1", keyOf("k1").String(), false, "10.0.0.1 " + asSent},
		{"acme", "", true, "acme " + asSent},
		{"acme", "invented", true, "acme " + asSent},
	} {
		req := request("client="+c.client, "tier=free", "region=us", "x=1")
		req.APIKey, req.UnverifiedClient = []byte(c.key), c.unverified
		for range 2 {
			found := v.Identify(req)
			got := fmt.Sprintf("%s %s", req.Client, req.Tier)
			for _, attr := range req.Attrs {
				got += fmt.Sprintf(" %s=%s", attr.Name, attr.Value)
			}
			if got != c.want || found != (c.want == asAcme || c.key == "k3") {
				t.Errorf("%+v: %s, %t", c, got, found)
			}
		}
		if n := testing.AllocsPerRun(10, func() { v.Identify(req) }); n != 0 {
			t.Errorf("%+v: %v allocations", c, n)
		}
	}
}

func TestTierWarnings(t *testing.T) {
	v := policies(t, "a TIER pro TIER enterprise", "b TIER pro", "c TIER free").Delete("b").Delete("c")
	var changes []RecordChange
	for _, tier := range []string{"pro", "Pro", "", "Pro", "entreprise", "Free", "internal"} {
		changes = append(changes, RecordChange{Tier: &tier}, RecordChange{})
	}
	want := []string{
		`no policy has the tier "entreprise"; did you mean "enterprise"?`,
		`no policy has the tier "Free", so only policies without TIER apply`,
		`no policy has the tier "internal", so only policies without TIER apply`,
	}
	if got := v.TierWarnings(changes); !slices.Equal(got, want) || v.Delete("a").TierWarnings(changes) != nil {
		t.Errorf("the warnings are %q", got)
	}
}

func TestBillingDateThatNoPolicyUses(t *testing.T) {
	const quota = " LIMIT 9 ALGO fixed-window WINDOW "
	v := policies(t, "month TIER pro"+quota+"1mo", "fortnight TIER trial"+quota+"14d",
		"teams TIER team PER team"+quota+"1mo", "own CLIENT acme"+quota+"1y")
	date := "2026-01-20"
	changes := []RecordChange{{Name: "acme", Tier: new("trial"), Anchor: &date}, {Name: "undated", Tier: new("trial")}}
	for _, tier := range []string{"pro", ""} {
		changes = append(changes, RecordChange{Name: "ada", Tier: &tier, Anchor: &date})
	}
	if got := v.RecordWarnings(changes); got != nil {
		t.Errorf("dates that a policy can use got the warnings %q", got)
	}
	for _, tier := range []string{"trial", "team", "trial"} {
		changes = append(changes, RecordChange{Name: "bob", Tier: &tier, Anchor: &date})
	}
	got := v.RecordWarnings(changes)
	if len(got) != 2 || !strings.HasPrefix(got[0], `no policy uses the billing date of a client of tier "trial"; `) {
		t.Errorf("the warnings are %q", got)
	}
}

func BenchmarkIdentify(b *testing.B) {
	const n = 1_000_000
	records := new(View).Records().Copy()
	for i := range n {
		records.Put(&Record{Name: fmt.Sprint("customer-", i), Tier: "pro", Keys: keysOf(fmt.Sprint("key-", i))})
	}
	v := new(View).WithRecords(records)
	for _, prefix := range []string{"customer-", "key-"} {
		b.Run(prefix, func(b *testing.B) {
			var text []byte
			for b.Loop() {
				text = fmt.Append(text[:0], prefix, rand.IntN(n))
				req := Request{Client: text}
				if prefix == "key-" {
					req.APIKey = text
				}
				if !v.Identify(&req) {
					b.Fatalf("%s has no record", text)
				}
			}
		})
	}
}

// BenchmarkImport applies sorted batches, each to a copy, as the Raft log does for an import.
func BenchmarkImport(b *testing.B) {
	for _, n := range []int{100_000, 1_000_000} {
		b.Run(fmt.Sprint(n), func(b *testing.B) {
			b.ReportAllocs()
			for b.Loop() {
				var records *Records
				for i := range n {
					if i%MaxRecordChanges == 0 {
						records = records.Copy()
					}
					name := fmt.Sprintf("customer-%07d", i)
					if _, err := records.Apply(&RecordChange{Name: name, Tier: new("pro"), AddKeys: keysOf(name)}, 1, 1); err != nil {
						b.Fatal(err)
					}
				}
			}
		})
	}
}
